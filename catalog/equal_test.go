package catalog_test

import (
	"reflect"
	"testing"

	"github.com/muster-sd/muster/catalog"
)

// fill gives v a value that is not zero.
func fill(t *testing.T, v reflect.Value) {
	t.Helper()
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	case reflect.Uint8, reflect.Uint64:
		v.SetUint(7)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0))
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(t, key)
		fill(t, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field)
		}
	default:
		t.Fatalf("do not know how to fill a %v", v.Type())
	}
}

// eachField calls f for each field of the struct v, descending into nested structs.
func eachField(v reflect.Value, path string, f func(path string, field reflect.Value)) {
	for i := range v.NumField() {
		name, field := path+v.Type().Field(i).Name, v.Field(i)
		if field.Kind() == reflect.Struct {
			eachField(field, name+".", f)
			continue
		}
		f(name, field)
	}
}

// checkEqual checks that equal compares every field of T except the indexes. It sets one field at a
// time in an empty row, and clears one field at a time in a full row. Each changed row must differ
// from the original.
func checkEqual[T any](t *testing.T, equal func(a, b *T) bool) {
	t.Helper()
	var full T
	fill(t, reflect.ValueOf(&full).Elem())
	for name, base := range map[string]T{"empty": *new(T), "full": full} {
		same := base
		if !equal(&base, &same) {
			t.Errorf("an %s row differs from itself", name)
		}
		var changed T
		eachField(reflect.ValueOf(&changed).Elem(), "", func(path string, field reflect.Value) {
			changed = base
			if field.IsZero() {
				fill(t, field)
			} else {
				field.SetZero()
			}
			alike := path == "CreateIndex" || path == "ModifyIndex"
			if equal(&base, &changed) != alike || equal(&changed, &base) != alike {
				t.Errorf("of an %s row, a change of %s is seen: %v", name, path, alike)
			}
		})
	}
}

func TestEqualSeesEveryField(t *testing.T) {
	checkEqual(t, func(a, b *catalog.Node) bool { return a.Equal(b) })
	checkEqual(t, func(a, b *catalog.Service) bool { return a.Equal(b) })
}

func TestEqualLooksInside(t *testing.T) {
	type m = map[string]string
	type a = map[string]catalog.ServiceAddress
	for _, c := range []struct {
		name string
		x, y catalog.Service
		want bool
	}{
		{"equal maps", catalog.Service{Meta: m{"k": "v"}}, catalog.Service{Meta: m{"k": "v"}}, true},
		{"another value", catalog.Service{Meta: m{"k": "v"}}, catalog.Service{Meta: m{"k": "w"}}, false},
		{"another key", catalog.Service{Meta: m{"k": "v"}}, catalog.Service{Meta: m{"l": "v"}}, false},
		{"none and an empty map, which clients see", catalog.Service{}, catalog.Service{Meta: m{}}, false},
		{"another port of an address", catalog.Service{TaggedAddresses: a{"lan": {Port: 1}}}, catalog.Service{TaggedAddresses: a{"lan": {Port: 2}}}, false},
		{"tags in another order", catalog.Service{Tags: []string{"a", "b"}}, catalog.Service{Tags: []string{"b", "a"}}, false},
		{"tags in another case", catalog.Service{Tags: []string{"a"}}, catalog.Service{Tags: []string{"A"}}, false},
		{"equal localities", catalog.Service{Locality: &catalog.Locality{Region: "r"}}, catalog.Service{Locality: &catalog.Locality{Region: "r"}}, true},
		{"another zone", catalog.Service{Locality: &catalog.Locality{Region: "r"}}, catalog.Service{Locality: &catalog.Locality{Region: "r", Zone: "z"}}, false},
		{"none and an empty locality", catalog.Service{}, catalog.Service{Locality: &catalog.Locality{}}, false},
	} {
		if got := c.x.Equal(&c.y); got != c.want {
			t.Errorf("%s: equal is %v", c.name, got)
		}
	}
	if (&catalog.Node{Name: "a"}).Equal(&catalog.Node{Name: "A"}) {
		t.Error("a node's name in another case is equal, though clients see it")
	}
}
