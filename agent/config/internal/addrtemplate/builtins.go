package addrtemplate

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"text/template"
)

// builtins returns the predefined functions of the template language.
func builtins() template.FuncMap {
	last := func(args ...any) any { return args[len(args)-1] } // the evaluator short-circuits
	return template.FuncMap{
		"and": last, "or": last, "index": index, "slice": slice, "eq": equal,
		"print": fmt.Sprint, "printf": fmt.Sprintf, "println": fmt.Sprintln,
		"html": template.HTMLEscaper, "js": template.JSEscaper, "urlquery": template.URLQueryEscaper,

		"not": func(v any) bool { return !truth(v) },
		"len": func(v any) int { return indirect(v).Len() },
		"ne":  func(a, b any) bool { return !equal(a, b) },
		"lt":  func(a, b any) bool { return compare(a, b) < 0 },
		"le":  func(a, b any) bool { return compare(a, b) <= 0 },
		"gt":  func(a, b any) bool { return compare(a, b) > 0 },
		"ge":  func(a, b any) bool { return compare(a, b) >= 0 },
	}
}

func truth(v any) bool {
	is, _ := template.IsTrue(v)
	return is
}

func indirect(v any) reflect.Value { return reflect.Indirect(reflect.ValueOf(v)) }

func index(list any, indexes ...int) any {
	for _, i := range indexes {
		if n := indirect(list).Len(); i < 0 || i >= n {
			panic(fmt.Errorf("index %d is out of range for %d items", i, n))
		}
		list = indirect(list).Index(i).Interface()
	}
	return list
}

func slice(list any, bounds ...int) any {
	all := []int{0, indirect(list).Len()}
	copy(all, bounds)
	return indirect(list).Slice(all[0], all[1]).Interface()
}

// basic converts numbers to float64 and named string types to string, so that they compare with literals.
func basic(value any) any {
	switch v := reflect.ValueOf(value); {
	case v.CanInt(), v.CanUint():
		return v.Convert(reflect.TypeFor[float64]()).Float()
	case v.Kind() == reflect.String:
		return v.String()
	case v.Kind() == reflect.Slice && v.IsNil():
		return nil
	}
	return value
}

func equal(a any, others ...any) bool {
	return slices.ContainsFunc(others, func(b any) bool { return basic(a) == basic(b) })
}

func compare(a, b any) int {
	if text, ok := basic(a).(string); ok {
		return cmp.Compare(text, basic(b).(string))
	}
	return cmp.Compare(basic(a).(float64), basic(b).(float64))
}
