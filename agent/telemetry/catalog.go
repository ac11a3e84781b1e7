package telemetry

// catalogNames are what the requests for the catalog are called in counters, by their paths.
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

// catalogCounts are the rows of the table for these requests.
func catalogCounts() []metric {
	var rows []metric
	for path, name := range catalogNames {
		rows = append(rows,
			metric{"client.api." + name, counter, node, "HTTP requests to " + path + "."},
			metric{"client.api.success." + name, counter, node, "HTTP requests to " + path + " that succeeded."},
			metric{"client.rpc.error." + name, counter, node, "HTTP requests to " + path + " that were rejected or reached no server."})
	}
	return rows
}

// catalogCalls returns what counts a request to a path, or nil if that has no such counters.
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
