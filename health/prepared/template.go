package prepared

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/filter"
)

// validateTemplate returns an error if the query is a template with an invalid type, regular
// expression or interpolation.
func (q *Query) validateTemplate() error {
	switch q.Template.Type {
	case "":
		return nil
	case NamePrefixMatch:
	default:
		return fmt.Errorf("Bad Template.Type '%s'", q.Template.Type)
	}
	if _, err := q.Template.regexp(); err != nil {
		return fmt.Errorf("Bad Regexp: %w", err)
	}
	_, err := q.Service.rewrite(func(where, text string) (string, error) {
		if _, err := parse(text); err != nil {
			return "", fmt.Errorf("Bad format '%s' in Service.%s: %w", text, where, err)
		}
		return text, nil
	})
	return err
}

// regexp compiles the template's regular expression. It returns an error if the expression is so
// large that compiling or matching it could take too long.
func (t *Template) regexp() (*regexp.Regexp, error) {
	if len(t.Regexp) > maxRegexp {
		return nil, fmt.Errorf("it has %d bytes; the limit is %d", len(t.Regexp), maxRegexp)
	}
	return filter.Regexp(t.Regexp, maxProgram)
}

// render returns a copy of a template query in which the interpolations are evaluated for the
// requested name.
func (q *Query) render(name string) (*Query, error) {
	taken, err := q.Template.regexp()
	if err != nil {
		return nil, invalid("cannot render the template '%s': Bad Regexp: %v", q.Name, err)
	}
	vars := &scope{name: name, prefix: q.Name, groups: taken.FindStringSubmatch(name)}
	size := 0
	out := *q
	out.Service, err = q.Service.rewrite(func(_, text string) (string, error) {
		if strings.Contains(text, "${") {
			render, err := parse(text)
			if err != nil {
				return "", err
			}
			text = render(vars)
		}
		if size += len(text); size > maxSize || vars.overflow {
			return "", fmt.Errorf("the result exceeds the limit of %d bytes", maxSize)
		}
		return text, nil
	})
	if err != nil {
		return nil, invalid("cannot render the template '%s' for a name of %d bytes: %v", q.Name, len(name), err)
	}
	if q.Template.RemoveEmptyTags {
		out.Service.Tags = slices.DeleteFunc(out.Service.Tags, func(tag string) bool { return tag == "" })
	}
	return &out, nil
}

// rewrite returns a copy of s in which each string is replaced by the result of f. where is the
// name of the string's field, for error messages. The keys of the metadata maps are not rewritten.
func (s Service) rewrite(f func(where, text string) (string, error)) (Service, error) {
	var failed error
	one := func(where string, text *string) {
		if failed == nil {
			*text, failed = f(where, *text)
		}
	}
	list := func(where string, texts []string) []string {
		texts = slices.Clone(texts)
		for i := range texts {
			one(fmt.Sprintf("%s[%d]", where, i), &texts[i])
		}
		return texts
	}
	pairs := func(where string, texts map[string]string) map[string]string {
		texts = maps.Clone(texts)
		for _, key := range slices.Sorted(maps.Keys(texts)) {
			text := texts[key]
			one(fmt.Sprintf("%s[%s]", where, key), &text)
			texts[key] = text
		}
		return texts
	}
	one("Service", &s.Service)
	s.Failover.Datacenters = list("Failover.Datacenters", s.Failover.Datacenters)
	s.Failover.Targets = slices.Clone(s.Failover.Targets)
	for i := range s.Failover.Targets {
		t, where := &s.Failover.Targets[i], fmt.Sprintf("Failover.Targets[%d].", i)
		one(where+"Datacenter", &t.Datacenter)
		one(where+"Peer", &t.Peer)
		one(where+"Partition", &t.Partition)
		one(where+"Namespace", &t.Namespace)
	}
	s.IgnoreCheckIDs = list("IgnoreCheckIDs", s.IgnoreCheckIDs)
	one("Near", &s.Near)
	s.Tags = list("Tags", s.Tags)
	s.NodeMeta = pairs("NodeMeta", s.NodeMeta)
	s.ServiceMeta = pairs("ServiceMeta", s.ServiceMeta)
	one("SamenessGroup", &s.SamenessGroup)
	one("Peer", &s.Peer)
	return s, failed
}

// size returns the total length in bytes of the query's strings. Each string that a template can
// rewrite counts one extra byte, so that empty strings are not free.
func (q *Query) size() int {
	size := len(q.Name) + len(q.Session) + len(q.Token) + len(q.Template.Type) + len(q.TTL)
	for _, pairs := range []map[string]string{q.Service.NodeMeta, q.Service.ServiceMeta} {
		for key := range pairs {
			size += len(key)
		}
	}
	_, _ = q.Service.rewrite(func(_, text string) (string, error) { // this callback returns no error
		size += len(text) + 1
		return text, nil
	})
	return size
}
