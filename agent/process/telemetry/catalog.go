package telemetry

import "strings"

// catalogNames maps the routes of the catalog API to the names that they have in the client.api.*
// and client.rpc.error.* counters.
var catalogNames = map[string]string{
	"/v1/catalog/datacenters":     "catalog_datacenters",
	"/v1/catalog/nodes":           "catalog_nodes",
	"/v1/catalog/services":        "catalog_services",
	"/v1/catalog/service/_":       "catalog_service_nodes",
	"/v1/catalog/node/_":          "catalog_node_services",
	"/v1/catalog/node-services/_": "catalog_node_service_list",
	"/v1/catalog/register":        "catalog_register",
	"/v1/catalog/deregister":      "catalog_deregister",
}

// catalogCounts returns the metric definitions of the three counters for each route in
// catalogNames.
func catalogCounts() []metric {
	var rows []metric
	for path, name := range catalogNames {
		path = strings.Replace(path, "/_", "/NAME", 1)
		rows = append(rows,
			metric{"client.api." + name, counter, node, "HTTP requests to " + path + "."},
			metric{"client.api.success." + name, counter, node, "HTTP requests to " + path + " that succeeded."},
			metric{"client.rpc.error." + name, counter, node, "HTTP requests to " + path + " that were rejected or reached no server."})
	}
	return rows
}

// catalogCalls returns a function that counts one request to a catalog route. It returns nil if
// path is not in catalogNames.
func (r *Registry) catalogCalls(path string) func(refused bool) {
	name, ok := catalogNames[path]
	if !ok {
		return nil
	}
	at := label{"node", r.config.Node}
	all, done, refusals := r.find(counter, "client.api."+name, at), r.find(counter, "client.api.success."+name, at), r.find(counter, "client.rpc.error."+name, at)
	return func(refused bool) {
		all.add(1)
		if refused {
			refusals.add(1)
		} else {
			done.add(1)
		}
	}
}
