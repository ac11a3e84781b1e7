package aclcmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// grants holds the policies, roles and identities that give a token or a role its permissions. The
// roles field is used only for tokens.
type grants struct {
	policies  []*api.ACLLink
	roles     []*api.ACLLink
	services  []*api.ACLServiceIdentity
	nodes     []*api.ACLNodeIdentity
	templates []*api.ACLTemplatedPolicy
}

// grantFlags holds the flags that name policies, roles and identities. A flag with an empty value,
// as in -role-name=, specifies an empty list.
type grantFlags struct {
	policyIDs, policyNames     cli.ListFlag
	roleIDs, roleNames         cli.ListFlag
	services, nodes, variables cli.ListFlag
	template, templateFile     cli.ListFlag
}

// define declares the flags, with prefix before each name. The prefix is "append-" for the flags
// that add to a list, and otherwise empty. define includes the role flags only if roles is true.
func (g *grantFlags) define(flags *flag.FlagSet, prefix string, roles bool) {
	declare := func(value flag.Value, name, usage string) {
		if prefix != "" {
			usage = "Like -" + name + ", but adds to the existing list instead of replacing it. " + usage
		}
		flags.Var(value, prefix+name, usage)
	}
	declare(&g.policyIDs, "policy-id", "A policy `ID` or unique prefix. May be repeated.")
	declare(&g.policyNames, "policy-name", "A policy `name`. May be repeated.")
	if roles {
		declare(&g.roleIDs, "role-id", "A role `ID` or unique prefix. May be repeated.")
		declare(&g.roleNames, "role-name", "A role `name`. May be repeated.")
	}
	declare(&g.services, "service-identity", "A `service` identity, as NAME or NAME:DATACENTER,DATACENTER. May be repeated.")
	declare(&g.nodes, "node-identity", "A `node` identity, as NAME:DATACENTER. May be repeated.")
	declare(&g.template, "templated-policy", "The `name` of a templated policy. Set its variables with -var.")
	declare(&g.templateFile, "templated-policy-file", "A `file` with templated policies and their variables, in HCL or JSON.")
}

// defineVariables declares the flag for the variables of a templated policy.
func (g *grantFlags) defineVariables(flags *flag.FlagSet) {
	flags.Var(&g.variables, "var", "A templated policy variable, as `name:value`. May be repeated.")
}

// read converts the flag values to grants, and expands ID prefixes to full IDs. A list in the
// result is nil if none of its flags was given.
func (g *grantFlags) read(client *api.Client, q *api.QueryOptions, stdin io.Reader) (*grants, error) {
	var out grants
	var err error
	acl := client.ACL()
	out.policies, err = links("policy", g.policyIDs, g.policyNames, policyIDs(acl, q))
	if err != nil {
		return nil, err
	}
	out.roles, err = links("role", g.roleIDs, g.roleNames, roleIDs(acl, q))
	if err != nil {
		return nil, err
	}
	out.services, err = readEach(g.services, serviceIdentity)
	if err != nil {
		return nil, err
	}
	out.nodes, err = readEach(g.nodes, nodeIdentity)
	if err != nil {
		return nil, err
	}
	out.templates, err = g.readTemplates(stdin)
	return &out, err
}

func links(what string, ids, names cli.ListFlag, list func() ([]string, error)) ([]*api.ACLLink, error) {
	byID, err := readEach(ids, func(id string) (*api.ACLLink, error) {
		whole, err := expandID(what, id, list)
		return &api.ACLLink{ID: whole}, err
	})
	if err != nil {
		return nil, err
	}
	byName, err := readEach(names, func(name string) (*api.ACLLink, error) { return &api.ACLLink{Name: name}, nil })
	if byID == nil {
		return byName, err
	}
	return append(byID, byName...), err
}

// readEach reads the values of a flag, except empty ones. It returns nil if the flag was
// not given.
func readEach[T any](given cli.ListFlag, read func(string) (T, error)) ([]T, error) {
	if given == nil {
		return nil, nil
	}
	out := []T{}
	for _, text := range given {
		if text == "" {
			continue
		}
		one, err := read(text)
		if err != nil {
			return nil, err
		}
		out = append(out, one)
	}
	return out, nil
}

func serviceIdentity(text string) (*api.ACLServiceIdentity, error) {
	name, in, restricted := strings.Cut(text, ":")
	if name == "" || (restricted && in == "") {
		return nil, fmt.Errorf("the service identity %q is not of the form NAME or NAME:DATACENTER,DATACENTER", text)
	}
	identity := &api.ACLServiceIdentity{ServiceName: name}
	if restricted {
		identity.Datacenters = strings.Split(in, ",")
	}
	return identity, nil
}

func nodeIdentity(text string) (*api.ACLNodeIdentity, error) {
	name, datacenter, _ := strings.Cut(text, ":")
	if name == "" || datacenter == "" {
		return nil, fmt.Errorf("the node identity %q is not of the form NAME:DATACENTER", text)
	}
	return &api.ACLNodeIdentity{NodeName: name, Datacenter: datacenter}, nil
}

func (g *grantFlags) readTemplates(stdin io.Reader) ([]*api.ACLTemplatedPolicy, error) {
	if len(g.template)+len(g.templateFile) > 1 {
		return nil, errors.New("specify only one templated policy or one templated policy file")
	}
	if len(g.templateFile) == 1 && len(g.variables) > 0 {
		return nil, errors.New("-var cannot be combined with a templated policy file")
	}
	variables, err := templateVariables(g.variables)
	if err != nil {
		return nil, err
	}
	if len(g.templateFile) == 1 {
		return readTemplateFile(g.templateFile[0], stdin)
	}
	if g.template == nil && variables != nil {
		return nil, errors.New("-var requires the name of a templated policy")
	}
	return readEach(g.template, func(name string) (*api.ACLTemplatedPolicy, error) {
		return &api.ACLTemplatedPolicy{TemplateName: name, TemplateVariables: variables}, nil
	})
}

// change replaces each list in g with the corresponding list in given, unless that list is nil.
func (g *grants) change(given *grants) {
	setIf(given.policies != nil, &g.policies, given.policies)
	setIf(given.roles != nil, &g.roles, given.roles)
	setIf(given.services != nil, &g.services, given.services)
	setIf(given.nodes != nil, &g.nodes, given.nodes)
	setIf(given.templates != nil, &g.templates, given.templates)
}

// overlaps reports whether g and o both specify the same kind of list, such as the policies.
func (g *grants) overlaps(o *grants) bool {
	return (g.policies != nil && o.policies != nil) || (g.roles != nil && o.roles != nil) || (g.services != nil && o.services != nil) ||
		(g.nodes != nil && o.nodes != nil) || (g.templates != nil && o.templates != nil)
}

// add appends the given grants that g does not already contain.
func (g *grants) add(given *grants) {
	sameLink := func(a, b *api.ACLLink) bool {
		return (a.ID != "" && a.ID == b.ID) || (a.Name != "" && a.Name == b.Name)
	}
	extend(&g.policies, given.policies, sameLink)
	extend(&g.roles, given.roles, sameLink)
	extend(&g.services, given.services, equal)
	extend(&g.nodes, given.nodes, equal)
	extend(&g.templates, given.templates, equal)
}

func extend[T any](list *[]T, given []T, same func(a, b T) bool) {
	for _, one := range given {
		if !slices.ContainsFunc(*list, func(old T) bool { return same(old, one) }) {
			*list = append(*list, one)
		}
	}
}

func equal[T any](a, b T) bool { return reflect.DeepEqual(a, b) }
