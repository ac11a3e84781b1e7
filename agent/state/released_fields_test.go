package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/fieldtest"
	"github.com/muster-sd/muster/internal/mvcc"
)

// fieldsWithoutProtocol lists the unreleased fields that need no newer protocol, as in
// "command 17 Prefix", each with the reason why an older server may ignore the field.
var fieldsWithoutProtocol = map[string]string{
	"command 2 Unchanged.Prefix": "all servers ignore the field before protocol 14",
	"command 2 Unchanged.Since":  "all servers ignore the field before protocol 14",
	"command 78 CAS":             "only the leader checks the field, before the log",
	"command 79 CAS":             "only the leader checks the field, before the log",
	"command 82 Replaces":        "only the leader checks the field, before the log",
	"command 84 Replaces":        "only the leader checks the field, before the log",
	"command 86 Replaces":        "only the leader checks the field, before the log",
}

// An older server ignores a field that it does not know, and its state then differs from that of
// the other servers. A field that no release has must therefore require an unreleased protocol
// whenever it is set. "make released-names" records the fields and the protocols of a release.
func TestReleasedCommandsAndRowsGainNoFieldUnnoticed(t *testing.T) {
	const top, kind = "../..", "stored"
	released, releasedProtocol := fieldtest.ReleasedNames(t, top, kind), 0
	var current []string
	for protocol := 1; protocol <= ProtocolVersion; protocol++ {
		name := fmt.Sprint("protocol ", protocol)
		if current = append(current, name); released[name] {
			releasedProtocol = protocol
		}
	}
	check := func(owner string, create func() any, needs func(value any) int) {
		visitFields(reflect.TypeOf(create()), "", nil, func(path string, set func(reflect.Value)) {
			name := owner + " " + path
			if current = append(current, name); released[name] || fieldsWithoutProtocol[name] != "" || releasedProtocol == 0 {
				return
			}
			value := create()
			set(reflect.ValueOf(value).Elem())
			if got := needs(value); got <= releasedProtocol {
				t.Errorf("the new field %s of %T (%s) needs only protocol %d, which servers without that field support. "+
					`Make it require protocol %d; see "Adding a field to a command or row" in CONTRIBUTING.md.`, path, value, owner, got, releasedProtocol+1)
			}
		})
	}
	for _, c := range schema.commands.all {
		check(fmt.Sprint("command ", c.kind), c.new, func(command any) int {
			entry, err := Encode(command, 0, mvcc.Origin{})
			if err != nil {
				t.Fatal(err)
			}
			version, err := Needs(nil).Of(entry)
			if err != nil {
				t.Fatal(err)
			}
			return version
		})
	}
	for _, r := range schema.rows.all {
		check(fmt.Sprint("row ", r.kind), r.new, func(row any) int {
			if r.need.Fields == nil {
				return r.need.Version
			}
			return max(r.need.Version, r.need.Fields(row))
		})
	}
	fieldtest.Released(t, top, kind, current)
}

// visitFields calls visit for each stored field of typ that has no fields of its own. path is the
// field's name in the encoding, after the names of the fields that contain it. set sets only that
// field in a zero value of typ. outer lists the enclosing structs, which ends a recursive type.
func visitFields(typ reflect.Type, path string, outer []reflect.Type, visit func(path string, set func(reflect.Value))) {
	if typ.Kind() == reflect.Pointer && path == "" && outer == nil {
		typ = typ.Elem()
	}
	within := func(element reflect.Type, wrap func(v reflect.Value, set func(reflect.Value))) {
		visitFields(element, path, outer, func(path string, set func(reflect.Value)) {
			visit(path, func(v reflect.Value) { wrap(v, set) })
		})
	}
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		within(typ.Elem(), func(v reflect.Value, set func(reflect.Value)) {
			v.Set(reflect.New(typ.Elem()))
			set(v.Elem())
		})
	case kind == reflect.Slice:
		within(typ.Elem(), func(v reflect.Value, set func(reflect.Value)) {
			v.Set(reflect.MakeSlice(typ, 1, 1))
			set(v.Index(0))
		})
	case kind == reflect.Array:
		within(typ.Elem(), func(v reflect.Value, set func(reflect.Value)) { set(v.Index(0)) })
	case kind == reflect.Map:
		within(typ.Elem(), func(v reflect.Value, set func(reflect.Value)) {
			element := reflect.New(typ.Elem()).Elem()
			set(element)
			v.Set(reflect.MakeMap(typ))
			v.SetMapIndex(reflect.Zero(typ.Key()), element)
		})
	case kind != reflect.Struct, typ == reflect.TypeFor[time.Time](), slices.Contains(outer, typ), typ.NumField() == 0 && path != "":
		visit(path, setNonzero)
	default:
		for field := range typ.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("codec"), ",")
			if name == "-" || (!field.IsExported() && !field.Anonymous) { // an embedded type need not be exported
				continue
			}
			if name == "" && !field.Anonymous { // the fields of an embedded struct are inlined
				name = field.Name
			}
			visitFields(field.Type, strings.Trim(path+"."+name, "."), append(slices.Clip(outer), typ), func(path string, set func(reflect.Value)) {
				visit(path, func(v reflect.Value) { set(v.FieldByIndex(field.Index)) })
			})
		}
	}
}

// setNonzero gives a scalar or a time a value other than zero. It leaves other values as they are.
func setNonzero(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1, 0)))
	}
}
