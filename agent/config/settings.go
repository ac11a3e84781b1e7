package config

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/autojoin"
)

// hiddenValue replaces a value that is or may contain a secret.
const hiddenValue = "<hidden>"

// maxListedDefinitions is the maximum number of services, of checks and of watches that [Settings]
// lists. Clients poll the endpoint that returns the settings, so its response must stay small.
const maxListedDefinitions = 100

// redactions maps key paths to functions that remove credentials from their values. It covers keys
// that are not marked [Key.Secret], but whose strings can contain credentials.
// TestEveryStringKeyIsReviewed fails for a new string key until it is classified.
var redactions = map[string]func(string) string{
	"retry_join":                         autojoin.Label,
	"retry_join_wan":                     autojoin.Label,
	"check.http":                         urlOrigin,
	"etcd.advertise_client_urls":         urlOrigin,
	"watches.http_handler_config.path":   urlOrigin,
	"check.args":                         hide,
	"check.body":                         hide,
	"check.header":                       hide,
	"check.notes":                        hide,
	"http_config.response_headers":       hide,
	"service.meta":                       hide,
	"watches.args":                       hide,
	"watches.handler":                    hide,
	"watches.http_handler_config.header": hide,
}

// Settings returns the settings in effect by key path, ready for JSON and without secrets. Reloadable
// keys come from running, and the others from started. It omits keys that have no effect, and those
// that are unset and have no fixed default.
func Settings(started, running *Config) map[string]any {
	effective := File{}
	for path, f := range table.paths {
		from := started
		if f.key.Reloadable {
			from = running
		}
		if s, ok := from.settings[path]; ok {
			effective[path] = s
		}
	}
	out := effective.redacted("")
	out["leave_on_terminate"], out["skip_leave_on_interrupt"] = started.LeaveOnTerminate, started.SkipLeaveOnInterrupt
	return out
}

// redacted returns the supported settings in f, with secrets hidden. The map keys are the key
// paths, with prefix removed.
func (f File) redacted(prefix string) map[string]any {
	out := map[string]any{}
	for path, s := range f {
		if key := table.paths[path].key; key.Support == Works {
			out[strings.TrimPrefix(path, prefix)] = key.redacted(s.value)
		}
	}
	return out
}

func (k *Key) redacted(value any) any {
	redact := redactions[k.Path]
	if k.Secret {
		redact = hide
	} else if redact == nil {
		redact = func(s string) string { return s }
	}
	redactAll := func(list []string) []string { return convertList(list, redact) }
	object := func(r record) any {
		if k.Of != "" {
			return r.values.redacted(k.Of + ".")
		}
		return r.values.redacted(k.Path + ".")
	}
	switch v := value.(type) {
	case string:
		return redact(v)
	case []string:
		return redactAll(v)
	case map[string]string:
		return convertMap(v, redact)
	case map[string][]string:
		return convertMap(v, redactAll)
	}
	if k.Secret || redactions[k.Path] != nil {
		return hiddenValue
	}
	switch v := value.(type) {
	case time.Duration:
		return v.String()
	case map[string]time.Duration:
		return convertMap(v, time.Duration.String)
	case map[string]record:
		return convertMap(v, object)
	case []record:
		list := convertList(v[:min(len(v), maxListedDefinitions)], object)
		if more := len(v) - len(list); more > 0 {
			list = append(list, fmt.Sprintf("%d more", more))
		}
		return list
	case *node:
		return v.plain()
	}
	return value
}

// hide replaces s with hiddenValue. An empty string is returned unchanged, so that users can see
// that no secret is set.
func hide(s string) string {
	if s == "" {
		return ""
	}
	return hiddenValue
}

// urlOrigin hides everything in a URL except its scheme and host. The path is hidden too, because
// webhook URLs carry their secret there.
func urlOrigin(s string) string {
	u, err := url.Parse(s)
	// If a password contains an unescaped slash, url.Parse takes "user:password" for the host and
	// port. Hide the whole URL in that case.
	if err != nil || u.Host == "" || (u.User == nil && strings.Contains(s, "@")) {
		return hide(s)
	}
	origin := u.Scheme + "://" + u.Host
	if strings.TrimSuffix(s, "/") == origin {
		return s
	}
	return origin + "/" + hiddenValue
}

func convertList[A, B any](in []A, convert func(A) B) []B {
	out := make([]B, len(in))
	for i, v := range in {
		out[i] = convert(v)
	}
	return out
}

func convertMap[A, B any](in map[string]A, convert func(A) B) map[string]B {
	out := make(map[string]B, len(in))
	for name, v := range in {
		out[name] = convert(v)
	}
	return out
}
