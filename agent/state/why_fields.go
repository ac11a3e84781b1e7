package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/text/wording"
)

// diffFields returns the fields in which two versions of an instance differ.
func diffFields(old, now *catalog.Service) []FieldChange {
	f := appendField(nil, "Service", old.Name, now.Name)
	f = appendField(f, "Address", old.Address, now.Address)
	f = appendField(f, "Port", number(old.Port), number(now.Port))
	f = appendField(f, "Ports", old.Ports.String(), now.Ports.String())
	f = appendField(f, "SocketPath", old.SocketPath, now.SocketPath)
	f = appendField(f, "Tags", strings.Join(old.Tags, ", "), strings.Join(now.Tags, ", "))
	f = appendField(f, "Weights", weights(old.Weights), weights(now.Weights))
	f = appendField(f, "Meta", pairs(old.Meta), pairs(now.Meta))
	f = appendField(f, "TaggedAddresses", addresses(old.TaggedAddresses), addresses(now.TaggedAddresses))
	f = appendField(f, "EnableTagOverride", formatBool(old.EnableTagOverride), formatBool(now.EnableTagOverride))
	f = appendField(f, "Kind", old.Kind, now.Kind)
	f = appendField(f, "Locality", locality(old.Locality), locality(now.Locality))
	f = appendField(f, "Proxy", string(old.Proxy), string(now.Proxy))
	return appendField(f, "Connect.Native", formatBool(old.Native), formatBool(now.Native))
}

func appendField(f []FieldChange, name, old, now string) []FieldChange {
	if old == now {
		return f
	}
	return append(f, FieldChange{Field: name, Before: truncateText(old), After: truncateText(now)})
}

// truncateText shortens s to at most [MaxWhyText] bytes without splitting a UTF-8 character, and
// appends "..." if it removed anything.
func truncateText(s string) string {
	return wording.ShortenBytes(s, MaxWhyText, "...")
}

func number(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

func formatBool(b bool) string {
	if b {
		return "true"
	}
	return ""
}

func weights(w catalog.Weights) string {
	if w == (catalog.Weights{}) {
		return ""
	}
	return fmt.Sprintf("passing %d, warning %d", w.Passing, w.Warning)
}

func pairs(m map[string]string) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		out = append(out, key+"="+m[key])
	}
	return strings.Join(out, ", ")
}

func addresses(m map[string]catalog.ServiceAddress) string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		out = append(out, fmt.Sprintf("%s=%s:%d", key, m[key].Address, m[key].Port))
	}
	return strings.Join(out, ", ")
}

func locality(l *catalog.Locality) string {
	if l == nil {
		return ""
	}
	return strings.Trim(l.Region+"/"+l.Zone, "/")
}
