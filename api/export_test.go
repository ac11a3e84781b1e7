package api

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/health"
)

// RouteInfo is what the route table contributes to the API reference.
type RouteInfo struct {
	Method, Pattern string
	// ACL is empty if the permission is checked by the handler or the server.
	ACL                 string
	Cached, Unsupported bool
}

// RouteTable returns every method of every route.
func RouteTable() []RouteInfo {
	var out []RouteInfo
	for _, rt := range routes() {
		unsupported := slices.ContainsFunc(mesh(), func(m route) bool { return m.pattern == rt.pattern })
		for _, v := range rt.verbs {
			out = append(out, RouteInfo{v.method, rt.pattern, describeACL(v.right), rt.copies != copyNone, unsupported})
		}
	}
	return out
}

func describeACL(r right) string {
	if r.decides == nobody {
		return "none"
	}
	if r.decides != theTable {
		return ""
	}
	m := newMocks()
	m.local.checks = func() []*health.Check { return []*health.Check{{ID: "service-check", ServiceID: "web"}} }
	c := &call{h: &Handler{Deps: Deps{Local: &m.local}}}
	resource, _, _ := r.to(c)
	text := fmt.Sprintf("`%s:%s`", resource, r.access)
	c.rest = "service-check"
	if other, _, _ := r.to(c); other != resource {
		return fmt.Sprintf("`%s:%s` for a service check, otherwise %s", other, r.access, text)
	}
	return text
}
