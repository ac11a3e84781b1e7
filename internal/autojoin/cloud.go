package autojoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

// ErrThrottled is wrapped by the error of a lookup that has exceeded the cloud's rate limit.
var ErrThrottled = errors.New("the cloud is throttling the requests")

// Clouds queries the APIs of the providers that the agent supports by itself. Package clouds
// implements it, so that the importers of this package do not link the providers' libraries.
type Clouds interface {
	// List returns an address for each running instance with the entry's tag, or "" for an instance
	// that lacks the wanted address. The settings have passed the checks of [Check].
	//
	// Its errors must not quote the entry's secrets, nor text from a library or a response that can
	// repeat a credential.
	List(ctx context.Context, s Settings) ([]string, error)
}

// cloud describes the entries of a provider that [Clouds] can query.
type cloud struct {
	required, optional []string // the keys of an entry, besides "provider"
	// check validates the values. It must not use the network or files.
	check func(Settings) error
}

var providers = map[string]cloud{
	"aws": {
		required: []string{"tag_key", "tag_value"},
		optional: []string{"region", "addr_type", "endpoint", "access_key_id", "secret_access_key", "session_token"},
		check:    checkEC2,
	},
	"gce": {
		required: []string{"tag_value"},
		optional: []string{"project_name", "zone_pattern", "credentials_file"},
		check:    checkGCE,
	},
}

// cloudEntry is a discovery entry that names one of the clouds.
type cloudEntry struct {
	cloud
	settings Settings
	// fault says why the agent cannot look the entry up by itself. It is nil if the agent can.
	fault error
	// isMistyped is set if the entry lacks a required key, and has a misspelled key instead. The
	// program "discover" would not understand such an entry either.
	isMistyped bool
}

// parseCloudEntry returns nil if the entry names none of the clouds.
func parseCloudEntry(entry string) *cloudEntry {
	if strings.HasPrefix(entry, execPrefix) {
		return nil
	}
	s, err := parseSettings(entry)
	provider := s["provider"]
	if err != nil {
		provider, _ = Provider(entry)
	}
	c, ok := providers[provider]
	if !ok {
		return nil
	}
	e := &cloudEntry{cloud: c, settings: s, fault: err}
	if err != nil {
		return e
	}
	known := slices.Concat(c.required, c.optional)
	missing := slices.DeleteFunc(slices.Clone(c.required), func(key string) bool { return s[key] != "" })
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool { return key == "provider" || slices.Contains(known, key) })
	var faults []string
	for _, key := range missing {
		faults = append(faults, fmt.Sprintf("the key %q is missing or empty", key))
	}
	e.isMistyped = len(missing) > 0 && len(unknown) > 0
	for _, key := range unknown {
		faults = append(faults, fmt.Sprintf("the key %s is unknown", showKey(key)))
		e.isMistyped = e.isMistyped && slices.ContainsFunc(known, func(meant string) bool { return isTypo(key, meant) })
	}
	if len(faults) > 0 {
		e.fault = fmt.Errorf("%s; the keys for this provider are %s", strings.Join(faults, ", and "), strings.Join(known, ", "))
	} else {
		e.fault = c.check(s)
	}
	return e
}

// lookUp returns the addresses of the running instances that have the entry's tag. It returns an
// error if there are none. e.fault must be nil.
func (e *cloudEntry) lookUp(ctx context.Context, clouds Clouds) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Timeout, fmt.Errorf("the cloud's API and metadata service did not respond within %v", Timeout))
	defer cancel()
	found, err := clouds.List(ctx, e.settings)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, incident.NoInstance.Mark(errors.New("no running instance has the tag; check the tag, and the region or zones"))
	}
	instances := len(found)
	if found = slices.DeleteFunc(found, isNoIP); len(found) == 0 {
		return nil, incident.NoInstance.Mark(fmt.Errorf("%d running instances have the tag, but none has an address of the wanted type", instances))
	}
	return found, nil
}

func isNoIP(address string) bool {
	_, err := netip.ParseAddr(address)
	return err != nil
}

// The values of the key addr_type.
const (
	PrivateIPv4 = "private_v4" // the default
	PublicIPv4  = "public_v4"
	PublicIPv6  = "public_v6"
)

func checkEC2(s Settings) error {
	if !slices.Contains([]string{"", PrivateIPv4, PublicIPv4, PublicIPv6}, s["addr_type"]) {
		return fmt.Errorf("addr_type must be %s, %s or %s, but is %.40q", PrivateIPv4, PublicIPv4, PublicIPv6, s["addr_type"])
	}
	if (s["access_key_id"] == "") != (s["secret_access_key"] == "") {
		return errors.New("access_key_id and secret_access_key must be given together")
	}
	return nil
}

func checkGCE(s Settings) error {
	_, err := ZonePattern(s)
	return err
}

// ZonePattern returns the expression that the whole name of a zone must match.
func ZonePattern(s Settings) (*regexp.Regexp, error) {
	pattern, err := regexp.Compile("^(?:" + cmp.Or(s["zone_pattern"], ".*") + ")$")
	if err != nil {
		return nil, fmt.Errorf("zone_pattern must be a regular expression, such as us-west1-.*, but is %.60q", s["zone_pattern"])
	}
	return pattern, nil
}
