package state

import (
	"math/bits"
	"reflect"
	"unsafe"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// QueryResultSize estimates how many bytes a response keeps alive. It includes rows that
// are shared with the state, because a cached response can outlive them.
func QueryResultSize(value any) int {
	n := 0
	switch rows := value.(type) {
	case []health.Entry:
		return entriesSize(rows)
	case []*health.Check:
		for _, r := range rows {
			n += checkSize(r)
		}
		return n
	case []*catalog.Instance:
		for _, r := range rows {
			n += sizeOf[*catalog.Instance]()
			if r != nil {
				n += sizeOf[catalog.Instance]() + nodeSize(r.Node) + serviceSize(r.Service)
			}
		}
		return n
	}
	return heapSize(reflect.ValueOf(value))
}

// entriesSize is equivalent to heapSize for the result of a service query, but is ten times faster.
// The speed matters because servers and client agents call it for every change of a service.
func entriesSize(entries []health.Entry) int {
	n := len(entries) * sizeOf[health.Entry]()
	for _, e := range entries {
		n += nodeSize(e.Node) + serviceSize(e.Service)
		if l := e.Labels; l != nil {
			n += sizeOf[health.WeightLabels]() + textBytes(l.Meta, l.Tag)
		}
		for _, r := range e.Checks {
			n += checkSize(r)
		}
	}
	return n
}

func nodeSize(r *catalog.Node) int {
	if r == nil {
		return 0
	}
	return sizeOf[catalog.Node]() + textBytes(r.ID, r.Name, r.Address) + textMapSize(r.TaggedAddresses) + textMapSize(r.Meta) + localitySize(r.Locality)
}

func serviceSize(r *catalog.Service) int {
	if r == nil {
		return 0
	}
	n := sizeOf[catalog.Service]() + textBytes(r.Node, r.ID, r.Name, r.Kind, r.Address, r.SocketPath) + textListSize(r.Tags) +
		textMapSize(r.Meta) + localitySize(r.Locality) + len(r.Proxy)
	for _, p := range r.Ports {
		n += sizeOf[catalog.NamedPort]() + textBytes(p.Name)
	}
	if r.TaggedAddresses != nil {
		n += tableBytes(len(r.TaggedAddresses), sizeOf[string]()+sizeOf[catalog.ServiceAddress]())
	}
	for tag, a := range r.TaggedAddresses {
		n += len(tag) + len(a.Address)
	}
	return n
}

func checkSize(r *health.Check) int {
	if r == nil {
		return sizeOf[*health.Check]()
	}
	d := &r.Definition
	n := sizeOf[*health.Check]() + sizeOf[health.Check]() + textListSize(r.ServiceTags) + textListSize(d.ScriptArgs) +
		textBytes(r.Node, r.ID, r.Name, string(r.Status), r.Notes, r.Output, r.ServiceID, r.ServiceName, r.Type, r.Interval, r.Timeout) +
		textBytes(d.HTTP, d.TLSServerName, d.Method, d.Body, d.TCP, d.UDP, d.H2PING, d.OSService, d.DockerContainerID, d.Shell, d.GRPC,
			d.AliasNode, d.AliasService, d.SessionName)
	if d.Header != nil {
		n += mapSize(reflect.ValueOf(d.Header))
	}
	return n
}

func sizeOf[T any]() int {
	var value T
	return int(unsafe.Sizeof(value))
}

func textBytes(texts ...string) (n int) {
	for _, text := range texts {
		n += len(text)
	}
	return n
}

func textListSize(list []string) int { return len(list)*sizeOf[string]() + textBytes(list...) }

func textMapSize(m map[string]string) int {
	if m == nil {
		return 0
	}
	n := tableBytes(len(m), 2*sizeOf[string]())
	for key, value := range m {
		n += len(key) + len(value)
	}
	return n
}

func localitySize(l *catalog.Locality) int {
	if l == nil {
		return 0
	}
	return sizeOf[catalog.Locality]() + len(l.Region) + len(l.Zone)
}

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
		for _, field := range v.Fields() {
			n += heapSize(field)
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

// mapTableBytes estimates the memory of a map's hash table, excluding any memory that its keys and
// values point to. The Go runtime doubles a table when it is more than seven eighths full.
func mapTableBytes(v reflect.Value) int {
	return tableBytes(v.Len(), int(v.Type().Key().Size()+v.Type().Elem().Size()))
}

func tableBytes(length, slotBytes int) int {
	const header, group = 48, 8
	slots := group
	switch {
	case length == 0:
		slots = 0
	case length > group:
		slots = 1 << bits.Len(uint((length*8-1)/7))
	}
	return header + slots*(slotBytes+4)
}

func mapSize(v reflect.Value) int {
	if v.CanInterface() {
		if m, ok := v.Interface().(map[string]string); ok { // MapRange allocates per element
			return textMapSize(m)
		}
	}
	n := mapTableBytes(v)
	for it := v.MapRange(); it.Next(); {
		n += heapSize(it.Key()) + heapSize(it.Value())
	}
	return n
}
