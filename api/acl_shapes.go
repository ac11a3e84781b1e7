package api

import (
	"crypto/sha256"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
)

// The types in this file are the JSON forms of ACL objects in requests and responses.

// aclLink refers to a policy or a role.
type aclLink struct{ ID, Name string }

type serviceIdentity struct {
	ServiceName string
	Datacenters []string `json:",omitempty"`
}

type nodeIdentity struct{ NodeName, Datacenter string }

type templatedPolicy struct {
	// TemplateID is accepted because Consul returns it. Muster identifies a template by its name.
	TemplateID        string `json:",omitempty"`
	TemplateName      string
	TemplateVariables *templateVariables `json:",omitempty"`
	Datacenters       []string           `json:",omitempty"`
}

type templateVariables struct{ Name string }

// grants holds the sources of permissions that both a token and a role can have.
type grants struct {
	Policies          []aclLink         `json:",omitempty"`
	ServiceIdentities []serviceIdentity `json:",omitempty"`
	NodeIdentities    []nodeIdentity    `json:",omitempty"`
	TemplatedPolicies []templatedPolicy `json:",omitempty"`
}

func newGrants(g *acl.Grants) grants {
	out := grants{Policies: newLinks(g.Policies)}
	for _, s := range g.ServiceIdentities {
		out.ServiceIdentities = append(out.ServiceIdentities, serviceIdentity{s.Service, s.Datacenters})
	}
	for _, n := range g.NodeIdentities {
		out.NodeIdentities = append(out.NodeIdentities, nodeIdentity{n.Node, n.Datacenter})
	}
	for _, p := range g.TemplatedPolicies {
		shown := templatedPolicy{TemplateName: p.Template, Datacenters: p.Datacenters}
		if p.Name != "" {
			shown.TemplateVariables = &templateVariables{p.Name}
		}
		out.TemplatedPolicies = append(out.TemplatedPolicies, shown)
	}
	return out
}

func (g *grants) grants() acl.Grants {
	out := acl.Grants{Policies: links(g.Policies)}
	for _, s := range g.ServiceIdentities {
		out.ServiceIdentities = append(out.ServiceIdentities, acl.ServiceIdentity{Service: s.ServiceName, Datacenters: s.Datacenters})
	}
	for _, n := range g.NodeIdentities {
		out.NodeIdentities = append(out.NodeIdentities, acl.NodeIdentity{Node: n.NodeName, Datacenter: n.Datacenter})
	}
	for _, p := range g.TemplatedPolicies {
		stored := acl.TemplatedPolicy{Template: p.TemplateName, Datacenters: p.Datacenters}
		if p.TemplateVariables != nil {
			stored.Name = p.TemplateVariables.Name
		}
		out.TemplatedPolicies = append(out.TemplatedPolicies, stored)
	}
	return out
}

func newLinks(stored []acl.Link) []aclLink {
	out := make([]aclLink, len(stored))
	for i, l := range stored {
		out[i] = aclLink(l)
	}
	return out
}

func links(given []aclLink) []acl.Link {
	out := make([]acl.Link, len(given))
	for i, l := range given {
		out[i] = acl.Link(l)
	}
	return out
}

// token is the JSON form of an ACL token, in both requests and responses.
type token struct {
	AccessorID  string
	SecretID    string
	Description string
	grants
	Roles          []aclLink `json:",omitempty"`
	Local          bool
	AuthMethod     string     `json:",omitempty"`
	ExpirationTTL  duration   `json:",omitempty"` // only in requests
	ExpirationTime *time.Time `json:",omitempty"`
	CreateTime     time.Time
	Hash           []byte
	CreateIndex    uint64
	ModifyIndex    uint64
}

func newToken(t *acl.Token) *token {
	out := &token{AccessorID: t.Accessor, SecretID: string(t.Secret), Description: t.Description, grants: newGrants(&t.Grants),
		Roles: newLinks(t.Roles), Local: t.Local, AuthMethod: t.AuthMethod, CreateTime: time.Unix(0, t.CreatedAt).UTC(),
		Hash: contentHash(t.Description, t.Grants, t.Roles, t.Local, t.AuthMethod, t.ExpiresAt), CreateIndex: t.CreateIndex, ModifyIndex: t.ModifyIndex}
	if t.ExpiresAt != 0 {
		out.ExpirationTime = new(time.Unix(0, t.ExpiresAt).UTC())
	}
	return out
}

// policy is the JSON form of an ACL policy, in both requests and responses.
type policy struct {
	ID          string
	Name        string
	Description string
	Rules       string
	Datacenters []string `json:",omitempty"`
	Hash        []byte
	CreateIndex uint64
	ModifyIndex uint64
}

func newPolicy(p *acl.Policy) *policy {
	return &policy{p.ID, p.Name, p.Description, p.Rules, p.Datacenters, hashOfPolicy(p), p.CreateIndex, p.ModifyIndex}
}

// listedPolicy is the JSON form of a policy in a list response. Unlike [policy], it omits the
// rules, and encodes an empty Datacenters as null.
type listedPolicy struct {
	ID          string
	Name        string
	Description string
	Datacenters []string
	Hash        []byte
	CreateIndex uint64
	ModifyIndex uint64
}

func newListedPolicy(p *acl.Policy) *listedPolicy {
	out := &listedPolicy{p.ID, p.Name, p.Description, nil, hashOfPolicy(p), p.CreateIndex, p.ModifyIndex}
	if len(p.Datacenters) > 0 {
		out.Datacenters = p.Datacenters
	}
	return out
}

func hashOfPolicy(p *acl.Policy) []byte {
	return contentHash(p.Name, p.Description, p.Rules, p.Datacenters)
}

// role is the JSON form of an ACL role, in both requests and responses.
type role struct {
	ID          string
	Name        string
	Description string
	grants
	Hash        []byte
	CreateIndex uint64
	ModifyIndex uint64
}

func newRole(r *acl.Role) *role {
	return &role{r.ID, r.Name, r.Description, newGrants(&r.Grants), contentHash(r.Name, r.Description, r.Grants), r.CreateIndex, r.ModifyIndex}
}

// contentHash returns a hash that clients compare to detect a change.
func contentHash(content ...any) []byte {
	hash := sha256.New()
	_ = encodeJSON(hash, content) // strings, numbers and lists always encode
	return hash.Sum(nil)
}
