package state

import (
	"math/bits"
	"reflect"
)

// AnswerSize estimates how many bytes a response keeps alive. It includes rows that
// are shared with the state, because a cached response can outlive them.
func AnswerSize(value any) int { return heapSize(reflect.ValueOf(value)) }

// heapSize estimates the memory that v references, excluding v itself. Rows and
// responses have no cycles.
func heapSize(v reflect.Value) int {
	n := 0
	switch v.Kind() {
	case reflect.String:
		n = v.Len()
	case reflect.Pointer:
		if !v.IsNil() {
			n = int(v.Type().Elem().Size()) + heapSize(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			n += heapSize(v.Field(i))
		}
	case reflect.Slice:
		elem := v.Type().Elem()
		n = v.Len() * int(elem.Size())
		if elem.Kind() != reflect.Uint8 {
			for i := range v.Len() {
				n += heapSize(v.Index(i))
			}
		}
	case reflect.Map:
		if !v.IsNil() {
			n = mapSize(v)
		}
	}
	return n
}

// mapTableBytes estimates the memory of a map without what its keys and values reference. The runtime
// doubles a table that is more than seven eighths full.
func mapTableBytes(v reflect.Value) int {
	const header, group = 48, 8
	slots := group
	switch {
	case v.Len() == 0:
		slots = 0
	case v.Len() > group:
		slots = 1 << bits.Len(uint((v.Len()*8-1)/7))
	}
	return header + slots*(int(v.Type().Key().Size()+v.Type().Elem().Size())+4)
}

func mapSize(v reflect.Value) int {
	n := mapTableBytes(v)
	if v.CanInterface() {
		if m, ok := v.Interface().(map[string]string); ok { // MapRange allocates per element
			for key, value := range m {
				n += len(key) + len(value)
			}
			return n
		}
	}
	for it := v.MapRange(); it.Next(); {
		n += heapSize(it.Key()) + heapSize(it.Value())
	}
	return n
}
