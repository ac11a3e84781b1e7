package acl

import (
	"cmp"
	"slices"
	"strings"
)

// Grant is a set of rules with its source.
type Grant struct {
	// Policy is the name of the policy, or a description of the identity, that has the
	// rules.
	Policy string
	// Role is the name of the role that the policy comes from, or empty.
	Role  string
	Rules []Rule
}

// Permissions are everything that a token allows. They are immutable and safe for
// concurrent use.
type Permissions struct {
	open       bool
	management bool
	grants     []Grant
	rules      [resourceCount]ruleIndex
}

// Management reports whether p belongs to a token with the policy [GlobalManagement].
func (p *Permissions) Management() bool { return p.management }

// ruleIndex holds the rules of one resource by folded name. A lookup takes at most one
// step for each different length of a prefix, however many rules there are.
type ruleIndex struct {
	exact, prefix map[string]source
	lengths       []int // of the prefixes, longest first
}

// source is a rule with the grant that it comes from.
type source struct {
	rule  *Rule
	grant *Grant
}

// Compile returns the permissions of all grants together. If several rules are about the
// same name or the same prefix, deny takes precedence over write, write over list, and
// list over read. What no rule is about is allowed if open is true, which is the default
// policy "allow", except access to [ACL]. The grants must not be modified any more.
func Compile(grants []Grant, open bool) *Permissions {
	p := &Permissions{open: open, grants: grants}
	for i := range grants {
		for j := range grants[i].Rules {
			rule := &grants[i].Rules[j]
			p.rules[rule.Resource].add(source{rule, &grants[i]})
		}
	}
	for i := range p.rules {
		p.rules[i].measure()
	}
	return p
}

func (x *ruleIndex) add(s source) {
	names := &x.exact
	if s.rule.Prefix {
		names = &x.prefix
	}
	if *names == nil {
		*names = map[string]source{}
	}
	name := s.rule.Resource.fold(s.rule.Name)
	if old, ok := (*names)[name]; !ok || s.rule.Access > old.rule.Access {
		(*names)[name] = s
	}
}

// measure notes the lengths of the prefixes.
func (x *ruleIndex) measure() {
	for prefix := range x.prefix {
		x.lengths = append(x.lengths, len(prefix))
	}
	slices.SortFunc(x.lengths, func(a, b int) int { return cmp.Compare(b, a) })
	x.lengths = slices.Clip(slices.Compact(x.lengths))
}

// longest returns the rule with the longest prefix of a name.
func (x *ruleIndex) longest(name string) source {
	for _, n := range x.lengths {
		if n > len(name) {
			continue
		}
		if s, ok := x.prefix[name[:n]]; ok {
			return s
		}
	}
	return source{}
}

// Decision is an answer to the question whether an access is allowed.
type Decision struct {
	Allowed bool
	// Rule is the rule that decided, and Grant its source. Both are nil if no rule is
	// about the name, so that the default policy decided. They must not be modified.
	Rule  *Rule
	Grant *Grant
}

// Decide reports whether the permissions include an access. A rule about the exact name
// takes precedence over prefixes, and a longer prefix over a shorter one. The name is
// empty for resources without names.
func (p *Permissions) Decide(r Resource, name string, want Access) Decision {
	index := &p.rules[r]
	name = r.fold(name)
	s, ok := index.exact[name]
	if !ok {
		s = index.longest(name)
	}
	return p.judge(r, s, want)
}

func (p *Permissions) judge(r Resource, s source, want Access) Decision {
	if s.rule == nil {
		return Decision{Allowed: p.open && r != ACL}
	}
	return Decision{Allowed: s.rule.Access.Includes(want), Rule: s.rule, Grant: s.grant}
}

// DecideBelow reports whether the permissions include an access to every name that begins
// with a prefix, whether such a name exists or not. Its time grows with the number of
// rules.
func (p *Permissions) DecideBelow(r Resource, prefix string, want Access) Decision {
	index := &p.rules[r]
	prefix = r.fold(prefix)
	d := p.judge(r, index.longest(prefix), want)
	if !d.Allowed {
		return d
	}
	// The first name is chosen, so that the same question has the same answer each time.
	var first string
	for _, names := range []map[string]source{index.prefix, index.exact} {
		for name, s := range names {
			if !strings.HasPrefix(name, prefix) || s.rule.Access.Includes(want) {
				continue
			}
			if d.Allowed || name < first {
				d, first = p.judge(r, s, want), name
			}
		}
	}
	return d
}
