package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/watch"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/subprocess"
	"github.com/muster-sd/muster/internal/text/syntax"
)

// watchKeys are the keys that every watch may have.
var watchKeys = []string{"type", "args", "handler", "handler_type", "datacenter", "token"}

// watches converts the records in the "watches" list into watch definitions.
func (r *resolver) watches() {
	for _, s := range value[[]record](r, "watches") {
		r.out.Watches = append(r.out.Watches, r.watch(s))
	}
}

// watch converts the record of a watch into a definition, and records any errors in it.
func (r *resolver) watch(s record) watch.Definition {
	const of = "watches."
	d := watch.Definition{
		Type:        get[string](s, of+"type"),
		Datacenter:  get[string](s, of+"datacenter"),
		Token:       get[string](s, of+"token"),
		Stale:       get[bool](s, of+"stale"),
		Filter:      get[string](s, of+"filter"),
		Key:         get[string](s, of+"key"),
		Prefix:      get[string](s, of+"prefix"),
		Service:     get[string](s, of+"service"),
		Tags:        wordsOf(get[*node](s, of+"tag")),
		PassingOnly: get[bool](s, of+"passingonly"),
		State:       get[string](s, of+"state"),
		Name:        get[string](s, of+"name")}
	if d.Type == "" {
		r.errs.add(s.pos, "a watch requires a type")
		return d
	}
	var given []string
	for _, path := range slices.Sorted(maps.Keys(s.values)) {
		name := strings.TrimPrefix(path, of)
		if slices.Contains(watchKeys, name) || strings.HasPrefix(name, "http_handler_config.") {
			continue
		}
		if _, known := watch.Parameters(d.Type)[name]; !known {
			r.errs.add(s.values[path].pos, "watch of type %s: unsupported parameter %s", d.Type, name)
		} else if text, isText := s.values[path].value.(string); !isText || text != "" {
			given = append(given, name)
		}
	}
	if err := d.Check(given); err != nil {
		r.errs.add(s.pos, "%v", err)
	}
	for _, key := range []struct {
		name  string
		fault func(*node) string
	}{{"args", argsFault}, {"tag", stringsFault}} {
		if n := get[*node](s, of+key.name); n != nil {
			if text := key.fault(n); text != "" {
				r.errs.add(n.pos, "watch of type %s: %s %s", d.Type, key.name, text)
			}
		}
	}
	r.handler(s, &d)
	return d
}

// handler sets the watch's handler in d. It checks that exactly one handler is configured: a
// command or an HTTP request.
func (r *resolver) handler(s record, d *watch.Definition) {
	const config = "watches.http_handler_config"
	args, old := get[*node](s, "watches.args"), get[string](s, "watches.handler")
	if old != "" {
		r.warn(s.values["watches.handler"].pos, "watches.handler is deprecated: use watches.args")
	}
	isHTTP, target := get[string](s, "watches.handler_type") == "http", get[string](s, config+".path")
	switch {
	case isHTTP && (args != nil || old != ""):
		r.errs.add(s.pos, "watch of type %s: handler_type = \"http\" cannot be combined with args or handler", d.Type)
	case isHTTP && target == "":
		r.errs.add(s.pos, "watch of type %s: handler_type = \"http\" needs http_handler_config.path", d.Type)
	case args != nil && old != "":
		r.errs.add(s.pos, "watch of type %s: args and handler are mutually exclusive", d.Type)
	case isHTTP:
		d.HTTP = &watch.URL{
			URL:           target,
			Method:        cmp.Or(strings.ToUpper(get[string](s, config+".method")), "POST"),
			Header:        get[map[string][]string](s, config+".header"),
			Timeout:       cmp.Or(max(get[time.Duration](s, config+".timeout"), 0), watch.DefaultTimeout),
			TLSSkipVerify: get[bool](s, config+".tls_skip_verify"),
		}
		if u, err := url.Parse(target); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			r.warnAs(incident.ConfigBroken, s.at(config+".path"), "watch of type %s: http_handler_config.path = %q is not an HTTP URL, so the handler will fail", d.Type, shorten(target))
		}
	case old != "":
		d.Args = subprocess.Shell(old)
	case args == nil:
		r.errs.add(s.pos, "watch of type %s: args must specify the handler to run", d.Type)
	default:
		d.Args = wordsOf(args)
		if len(d.Args) > 0 {
			if fault := subprocess.ProgramFault(d.Args[0]); fault != "" {
				r.warnAs(incident.ConfigBroken, args.pos, "watch of type %s: cannot run %s: %s", d.Type, shorten(d.Args[0]), fault)
			}
		}
	}
}

// argsFault returns why n is not a valid command line for a handler, or "" if it is valid.
func argsFault(n *node) string {
	if text := stringsFault(n); text != "" {
		return text
	}
	if n.inert() {
		return "must not be empty"
	}
	return ""
}

// stringsFault returns an error text unless n is a string or a list of strings, in which case it
// returns "".
func stringsFault(n *node) string {
	if n.kind == syntax.String {
		return ""
	}
	if n.kind != syntax.List {
		return fmt.Sprintf("must be a list of strings, not %v", n.kind)
	}
	for _, e := range n.list {
		if e.kind != syntax.String {
			return fmt.Sprintf("must be a list of strings, but contains %v", e.kind)
		}
	}
	return ""
}

// wordsOf returns the strings in n, which may be a single string or a list of strings. It returns
// nil if n is nil, empty or of another type.
func wordsOf(n *node) []string {
	if n == nil || stringsFault(n) != "" || n.inert() {
		return nil
	}
	if n.kind == syntax.String {
		return []string{n.text}
	}
	var out []string
	for _, e := range n.list {
		out = append(out, e.text)
	}
	return out
}
