package health

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// WeightLabels names the metadata key and the tag in which a traffic policy publishes each
// instance's weight. These labels are for load balancers that do not read [catalog.Weights].
type WeightLabels struct {
	// Meta is a metadata key, and Tag the prefix of a tag. Either may be empty.
	Meta string `codec:"Meta,omitempty"`
	Tag  string `codec:"Tag,omitempty"`
}

// HasLabels reports whether the policy, which may be nil, publishes weights in metadata or tags.
func (p *TrafficPolicy) HasLabels() bool {
	return p != nil && (p.WeightMeta != "" || p.WeightTag != "")
}

func (p *TrafficPolicy) checkLabels() error {
	notInKey := func(r rune) bool {
		return r > unicode.MaxASCII || (!unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_')
	}
	switch key, prefix := p.WeightMeta, p.WeightTag; {
	case len(key) > maxWeightMeta:
		return fmt.Errorf("the limit for WeightMeta is %d bytes, got %d", maxWeightMeta, len(key))
	case strings.ContainsFunc(key, notInKey):
		return fmt.Errorf("WeightMeta must be a metadata key of ASCII letters, digits, hyphens and underscores, got %q", key)
	case strings.HasPrefix(key, "consul-"):
		return fmt.Errorf("WeightMeta must not have the reserved prefix consul-, got %q", key)
	case len(prefix) > maxWeightTag:
		return fmt.Errorf("the limit for WeightTag is %d bytes, got %d", maxWeightTag, len(prefix))
	case !utf8.ValidString(prefix) || strings.ContainsFunc(prefix, unicode.IsControl):
		return fmt.Errorf("WeightTag must be UTF-8 without control characters, got %q", prefix)
	}
	for i, r := range p.Weights {
		if p.WeightTag != "" && hasTagPrefix(r.Tag, p.WeightTag) {
			return fmt.Errorf("WeightTag %q would hide the tag %.64q, which Weights[%d] selects", p.WeightTag, r.Tag, i)
		}
	}
	return nil
}

// hasTagPrefix reports whether tag begins with prefix. It ignores letter case, as tag filters and
// Traefik do.
func hasTagPrefix(tag, prefix string) bool {
	return len(tag) >= len(prefix) && lettercase.Equal(tag[:len(prefix)], prefix)
}

// label writes each entry's weight to the metadata key and tag that the policy names, if any. It
// writes the smallest integers that give the right shares, while the entries' own weights stay at
// the large scale that DNS needs. Client agents compute the labels again for each caller.
func (p *TrafficPolicy) label(entries []Entry, c Caller) []Entry {
	if !p.HasLabels() {
		return entries
	}
	labels := &WeightLabels{Meta: p.WeightMeta, Tag: p.WeightTag}
	labels.write(entries, reweighSmall(entries, c), c)
	return entries
}

// write publishes each instance's effective weight in the instance's metadata or tags, as l
// specifies. It computes the weight from weighted[i], and stores the labeled service in entries[i].
// The two slices must list the same instances in the same order.
func (l *WeightLabels) write(entries, weighted []Entry, c Caller) {
	serving := slices.ContainsFunc(weighted, func(e Entry) bool { return e.baseShare(&c).Reason == Serving })
	for i := range entries {
		s := weighted[i].baseShare(&c)
		if s.Reason == LastResort && !serving {
			// All available instances have weight 0. Publish 1 instead, because load balancers
			// never select an instance with weight 0.
			s.Weight = 1
		}
		entries[i].Service, entries[i].Labels = l.labeled(*entries[i].Service, strconv.Itoa(s.Weight)), l
	}
}

func (l *WeightLabels) labeled(s catalog.Service, weight string) *catalog.Service {
	if l.Meta != "" && s.Meta[l.Meta] != weight {
		meta := make(map[string]string, len(s.Meta)+1)
		maps.Copy(meta, s.Meta)
		meta[l.Meta], s.Meta = weight, meta
	}
	if l.Tag != "" {
		others := slices.DeleteFunc(slices.Clone(s.Tags), func(tag string) bool { return hasTagPrefix(tag, l.Tag) })
		s.Tags = append(others, l.Tag+weight)
	}
	return &s
}

// AddWeightVersions adds the tag muster-weights=VERSION to each listed service whose policy
// publishes weights in tags. The version changes with the policy, the drains and the registrations.
//
// The tag makes Traefik reload the weights. Traefik watches only the lists of services and of
// checks, and ignores a new index unless the content of the list has changed too.
//
// Listing the weight tags themselves would not be enough: the list has one set of tags per service,
// and moving a canary from 5% to 95% can leave that set the same. Adding a synthetic passing check
// would make Traefik reload, but Fabio would then accept a failed instance, because it has one
// passing check.
func (t Table) AddWeightVersions(c catalog.Table, services catalog.ServiceTags) {
	if t.policies.Len() == 0 {
		return
	}
	for i, s := range services {
		p, ok := t.policies.Get(fold(s.Name), nil)
		if !ok || p.WeightTag == "" {
			continue
		}
		version := fnv.New64a()
		fmt.Fprintln(version, p.ModifyIndex)
		instances, _ := c.Instances(&catalog.Instances{Service: s.Name}, nil)
		for _, in := range instances {
			fmt.Fprintln(version, in.Service.ModifyIndex)
			if t.drains.of(in.Service) != nil {
				fmt.Fprintln(version, "drained")
			}
		}
		services[i].Tags = append(slices.Clip(s.Tags), fmt.Sprintf("muster-weights=%016x", version.Sum64()))
	}
}

// Next returns the policy to store when this command is applied. old is the currently stored
// policy, or nil.
func (c *SetTrafficPolicy) Next(old *TrafficPolicy) *TrafficPolicy {
	next := c.Policy
	if old != nil && next.WeightMeta == "" && !c.ClearWeightMeta {
		next.WeightMeta = old.WeightMeta
	}
	if old != nil && next.WeightTag == "" && !c.ClearWeightTag {
		next.WeightTag = old.WeightTag
	}
	return &next
}

// Next returns the policy to store when this command is applied, or nil to delete the policy. A
// deletion with CAS but without All keeps the weight labels of old; see [DeleteTrafficPolicy.All].
func (c *DeleteTrafficPolicy) Next(old *TrafficPolicy) *TrafficPolicy {
	if c.CAS == nil || c.All || !old.HasLabels() {
		return nil
	}
	return &TrafficPolicy{Service: old.Service, Weights: []WeightRule{}, WeightMeta: old.WeightMeta, WeightTag: old.WeightTag}
}
