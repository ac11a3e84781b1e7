// Package fieldtest tests that a function which converts a service or check definition preserves
// every field, including fields that are added later. It sets one field at a time, so it also
// detects swapped fields. [Released] tests that no released field, route or other name disappears.
//
// The package is for Muster's own tests. It would be internal, except that those tests are in
// several top-level directories.
package fieldtest

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
)

// RoundTrip fails the test unless convert preserves each field of T. List the fields that convert
// drops on purpose in omitted, as paths such as "Service.Node". convert may set other fields to
// make its argument valid.
func RoundTrip[T any](t testing.TB, convert func(T) T, omitted ...string) {
	t.Helper()
	verify[T](t, omitted, func(index []int) bool {
		got, want := convert(sample[T](index)), sample[T](index)
		return reflect.DeepEqual(locate(&got, index).Interface(), locate(&want, index).Interface())
	})
}

// OneWay is like [RoundTrip] for a conversion that has no inverse: each field of T must affect the result.
func OneWay[T, R any](t testing.TB, convert func(T) R, omitted ...string) {
	t.Helper()
	verify[T](t, omitted, func(index []int) bool {
		var unset T
		// Allocate the enclosing structs, so that the two values differ only in the field itself.
		locate(&unset, index)
		return !reflect.DeepEqual(convert(unset), convert(sample[T](index)))
	})
}

func verify[T any](t testing.TB, omitted []string, carries func(index []int) bool) {
	t.Helper()
	typ := reflect.TypeFor[T]()
	fields := leaves(typ)
	for _, f := range fields {
		switch carried, listed := carries(f.index), slices.Contains(omitted, f.path); {
		case !carried && !listed:
			t.Errorf("the conversion loses %v.%s; carry the field, or list it as omitted", typ, f.path)
		case carried && listed:
			t.Errorf("%v.%s is listed as omitted, but is carried", typ, f.path)
		}
	}
	for _, path := range omitted {
		if !slices.ContainsFunc(fields, func(f leaf) bool { return f.path == path }) {
			t.Errorf("%v.%s is listed as omitted, but does not exist", typ, path)
		}
	}
}

// leaf is a field, at any depth, that is neither a struct nor a pointer to one.
type leaf struct {
	path  string
	index []int
}

func leaves(typ reflect.Type) (all []leaf) {
	for f := range typ.Fields() {
		if f.Type.Kind() == reflect.Pointer {
			f.Type = f.Type.Elem()
		}
		if f.Type.Kind() != reflect.Struct {
			all = append(all, leaf{f.Name, f.Index})
			continue
		}
		for _, inner := range leaves(f.Type) {
			all = append(all, leaf{f.Name + "." + inner.path, slices.Concat(f.Index, inner.index)})
		}
	}
	return all
}

// locate returns a field of root, and allocates the structs that contain it.
func locate[T any](root *T, index []int) reflect.Value {
	v := reflect.ValueOf(root)
	for _, i := range index {
		if v.Kind() == reflect.Pointer && v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		v = reflect.Indirect(v).Field(i)
	}
	return v
}

// sample returns a value with one field set.
func sample[T any](index []int) (v T) {
	field := locate(&v, index)
	field.Set(filled(field.Type()))
	return v
}

// filled returns a value of the given type that is valid in a service or check definition, and
// differs from the default.
func filled(typ reflect.Type) reflect.Value {
	switch typ {
	case reflect.TypeFor[time.Duration]():
		return reflect.ValueOf(7 * time.Minute)
	case reflect.TypeFor[health.Status]():
		return reflect.ValueOf(health.Warning)
	case reflect.TypeFor[[]byte](): // a service's Proxy field, as the HTTP API stores it
		return reflect.ValueOf([]byte(`{"DestinationServiceName":"db","Expose":{},"MeshGateway":{},"Mode":""}`))
	}
	v := reflect.New(typ).Elem()
	switch typ.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("sample")
	case reflect.Pointer:
		v.Set(reflect.New(typ.Elem()))
		v.Elem().Set(filled(typ.Elem()))
	case reflect.Slice:
		v.Set(reflect.Append(v, filled(typ.Elem())))
	case reflect.Map:
		v.Set(reflect.MakeMap(typ))
		v.SetMapIndex(filled(typ.Key()), filled(typ.Elem()))
	case reflect.Struct:
		for f, field := range v.Fields() {
			field.Set(filled(f.Type))
		}
	default:
		v.Set(reflect.ValueOf(7).Convert(typ))
	}
	return v
}
