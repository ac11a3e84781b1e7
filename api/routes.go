package api

import (
	"net/http"
	"slices"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/limit/fair"
)

// route is an entry of the route table. Its pattern may end in the variable "*" or contain the
// variable "{name}".
type route struct {
	pattern string
	// verbs lists the supported methods, in the order in which the Allow header names them.
	verbs []verb
	// omitsOptions selects a variant that some of Consul's endpoints have: the Allow header of a
	// 405 response omits OPTIONS, and an OPTIONS request returns an empty JSON object.
	omitsOptions bool
	// ignoresNamespace marks endpoints that ignore a namespace instead of rejecting it. They still
	// reject a partition.
	ignoresNamespace bool
	// caching says how this route treats the cached parameter.
	caching cacheKind
	audit   auditKind
	// body names the methods whose handlers read the request body. Other bodies are discarded.
	body bodyUse
	// uploader is a permission that every request with a body needs. It is checked before memory is
	// reserved for a large body, so that a caller without the permission cannot occupy that memory.
	// The handler or a server still makes the final decision.
	uploader aclRule
	// hugeBody marks a route on which one body can take up the whole memory budget. Its uploader
	// rule is checked even if that needs a request to another datacenter.
	hugeBody bool
	// kind sets the priority of the route's requests when the agent reaches its limit on
	// connections or memory. Blocking queries are recognized automatically, and need no kind.
	// fair.LockWatch applies only to requests that read a lock (see [call.readsLock]).
	kind fair.Kind

	registry registryRead

	allow string
	// before and after are the parts of pattern before and after its variable.
	before, after string
	// measure records the metrics of a completed request.
	measure func(method string, took time.Duration, refused bool)
	methods map[string]verb
}

// handler returns the response body of a request, or an error.
type handler func(*call) (any, error)

// verb is the handler of one method, with its ACL rule.
type verb struct {
	method string
	rule   aclRule
	serve  handler
}

func get(r aclRule, serve handler) []verb  { return []verb{{http.MethodGet, r, serve}} }
func put(r aclRule, serve handler) []verb  { return []verb{{http.MethodPut, r, serve}} }
func post(r aclRule, serve handler) []verb { return []verb{{http.MethodPost, r, serve}} }

// all returns a verb for each of the methods, all with the same rule and handler.
func all(r aclRule, serve handler, methods ...string) []verb {
	verbs := make([]verb, len(methods))
	for i, method := range methods {
		verbs[i] = verb{method, r, serve}
	}
	return verbs
}

// routes returns the route table. Each entry must be documented in testdata/reference.txt.
func routes() []route {
	return slices.Concat(resources(), accessControl(), mesh())
}

// resources returns the routes of all endpoints except those for ACLs and the service mesh.
func resources() []route {
	return []route{
		{pattern: "/v1/kv/*", kind: fair.LockWatch, uploader: writing(namedKey), body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, getKey}, {http.MethodPut, byState, putKey}, {http.MethodDelete, byState, deleteKey}}},
		{pattern: "/v1/kv-batch/*", uploader: writing(someKeyBelow), hugeBody: true, body: inPutOrPost, verbs: []verb{{http.MethodGet, byHandler, readBatchLimits}, {http.MethodPut, byState, writeBatch}}},
		{pattern: "/v1/txn", uploader: anyToken, body: inPutOrPost, verbs: put(byState, transact)},

		{pattern: "/v1/session/create", uploader: anyToken, body: inPutOrPost, verbs: put(byState, createSession)},
		{pattern: "/v1/session/destroy/*", kind: fair.Vital, verbs: put(byState, destroySession)},
		{pattern: "/v1/session/renew/*", kind: fair.Vital, audit: auditRoutine, verbs: put(byState, renewSession)},
		{pattern: "/v1/session/info/*", verbs: get(byState, readSession)},
		{pattern: "/v1/session/node/*", verbs: get(byState, nodeSessions)},
		{pattern: "/v1/session/list", verbs: get(byState, listSessions)},
		{pattern: "/v1/session/locks", verbs: get(byState, listLocks)},

		{pattern: "/v1/query", uploader: anyToken, body: inPutOrPost, audit: auditSecrets, verbs: []verb{{http.MethodGet, byState, listQueries}, {http.MethodPost, byState, createQuery}}},
		{pattern: "/v1/query/*", uploader: anyToken, body: inPutOrPost, audit: auditSecrets, verbs: []verb{{http.MethodGet, byState, readQuery}, {http.MethodPut, byState, updateQuery}, {http.MethodDelete, byState, deleteQuery}}, omitsOptions: true},
		{pattern: "/v1/query/{name}/execute", verbs: get(byState, executeQuery), omitsOptions: true, caching: cacheSimple},
		{pattern: "/v1/query/{name}/explain", audit: auditSecrets, verbs: get(byState, explainQuery), omitsOptions: true},

		{pattern: "/v1/catalog/register", kind: fair.Vital, body: inPutOrPost, verbs: put(byState, register)},
		{pattern: "/v1/catalog/deregister", kind: fair.Vital, body: inPutOrPost, verbs: put(byState, deregister)},
		{pattern: "/v1/catalog/datacenters", verbs: get(open, datacenters), caching: cacheSimple},
		{pattern: "/v1/catalog/nodes", verbs: get(byState, catalogNodes), ignoresNamespace: true},
		{pattern: "/v1/catalog/services", verbs: get(byState, catalogServices), caching: cacheRefreshed},
		{pattern: "/v1/catalog/service/*", verbs: get(byState, catalogService), caching: cacheRefreshed},
		{pattern: "/v1/catalog/node/*", verbs: get(byState, catalogNode)},
		{pattern: "/v1/catalog/node-services/*", verbs: get(byState, catalogNodeServices)},
		{pattern: "/v1/catalog/why/*", verbs: get(byState, catalogWhy)},

		{pattern: "/v1/health/node/*", verbs: get(byState, healthNode)},
		{pattern: "/v1/health/checks/*", verbs: get(byState, healthChecks)},
		{pattern: "/v1/health/state/*", verbs: get(byState, healthState)},
		{pattern: "/v1/health/overview", verbs: get(byState, healthOverview)},
		{pattern: "/v1/health/summary", verbs: get(byState, healthSummary)},
		{pattern: "/v1/health/service/*", verbs: get(byState, healthService), caching: cacheRefreshed},

		{pattern: "/v1/consumers/*", kind: fair.Waiting, verbs: get(byHandler, listConsumers)},
		{pattern: "/v1/drains", uploader: anyToken, body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, listDrains}, {http.MethodPut, byState, putDrain}, {http.MethodDelete, byState, deleteDrain}}},
		{pattern: "/v1/drain-checks", kind: fair.Waiting, verbs: get(byHandler, drainChecks)},
		{pattern: "/v1/drain-preview", uploader: anyToken, body: inPutOrPost, audit: auditNoWrites, verbs: post(byState, previewDrain)},
		{pattern: "/v1/shares/*", verbs: get(byState, readShares)},
		{pattern: "/v1/traffic-preview/*", uploader: anyToken, body: inPutOrPost, audit: auditNoWrites, verbs: post(byState, previewTraffic)},
		{pattern: "/v1/traffic", verbs: get(byState, listTrafficPolicies)},
		{pattern: "/v1/traffic/*", uploader: writing(namedService), body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, readTrafficPolicy}, {http.MethodPut, byState, putTrafficPolicy}, {http.MethodDelete, byState, deleteTrafficPolicy}}},

		{pattern: "/v1/etcd/keys", verbs: get(byState, listEtcdKeys)},
		{pattern: "/v1/etcd/key", verbs: get(byState, readEtcdKey)},
		{pattern: "/v1/etcd/leases", verbs: get(byState, listEtcdLeases)},
		{pattern: "/v1/etcd/status", verbs: get(byState, etcdStatus)},
		{pattern: "/v1/zookeeper/children", verbs: get(byState, listZnodeChildren)},
		{pattern: "/v1/zookeeper/node", verbs: get(byState, readZnode)},
		{pattern: "/v1/zookeeper/sessions", verbs: get(byState, listZooKeeperSessions)},
		{pattern: "/v1/zookeeper/session/*", verbs: []verb{{http.MethodDelete, byState, endZooKeeperSession}}},
		{pattern: "/v1/zookeeper/status", verbs: get(byState, zooKeeperStatus)},
		{pattern: "/v1/etcd/import", body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, importedEtcd}, {http.MethodPut, byHandler, importEtcd}}},
		{pattern: "/v1/zookeeper/import", body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, importedZooKeeper}, {http.MethodPut, byHandler, importZooKeeper}}},

		{pattern: "/v1/shared-nodes", verbs: get(byState, listSharedNodes)},
		{pattern: "/v1/bridges", verbs: get(byState, listBridges)},
		{pattern: "/v1/bridge/*", uploader: writing(operatorResource), body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, readBridge}, {http.MethodPut, byState, setBridge}, {http.MethodDelete, byState, deleteBridge}}},

		{pattern: "/v1/watch", kind: fair.Waiting, verbs: get(byState, watchChanges)},

		{pattern: "/v1/agent/self", verbs: get(reading(thisAgent), agentSelf)},
		{pattern: "/v1/agent/ready", kind: fair.Vital, verbs: get(open, agentReady)},
		{pattern: "/v1/agent/version", verbs: get(open, agentVersion)},
		{pattern: "/v1/agent/members", verbs: get(byHandler, agentMembers)},
		{pattern: "/v1/agent/host", verbs: get(reading(operatorResource), agentHost)},
		{pattern: "/v1/agent/join/*", verbs: put(writing(thisAgent), join)},
		{pattern: "/v1/agent/leave", verbs: put(writing(thisAgent), leave)},
		{pattern: "/v1/agent/force-leave/*", verbs: put(writing(operatorResource), forceLeave)},
		{pattern: "/v1/agent/reload", verbs: put(writing(thisAgent), reload)},
		{pattern: "/v1/agent/monitor", kind: fair.Waiting, verbs: get(reading(thisAgent), agentMonitor)},
		{pattern: "/v1/agent/metrics", verbs: get(reading(thisAgent), agentMetrics)},
		{pattern: "/v1/agent/metrics/history", verbs: get(reading(thisAgent), agentMetricsHistory)},
		{pattern: "/v1/agent/metrics/stream", kind: fair.Waiting, verbs: get(reading(thisAgent), agentMetricsStream)},
		{pattern: "/v1/agent/maintenance", verbs: put(writing(thisNode), nodeMaintenance)},
		{pattern: "/v1/agent/service/maintenance/*", kind: fair.Vital, verbs: put(writing(localService), serviceMaintenance)},
		{pattern: "/v1/agent/services", registry: readsAll, verbs: get(byHandler, agentServices)},
		{pattern: "/v1/agent/service/*", registry: readsByID, verbs: get(reading(localService), agentService)},
		{pattern: "/v1/agent/service/register", kind: fair.Vital, uploader: anyToken, body: inPutOrPost, verbs: put(byHandler, registerService)},
		{pattern: "/v1/agent/service/deregister/*", kind: fair.Vital, verbs: put(writing(localService), deregisterService)},
		{pattern: "/v1/agent/checks", registry: readsAll, verbs: get(byHandler, agentChecks)},
		{pattern: "/v1/agent/check/register", kind: fair.Vital, uploader: anyToken, body: inPutOrPost, verbs: put(byHandler, registerCheck)},
		{pattern: "/v1/agent/check/deregister/*", kind: fair.Vital, verbs: put(writing(localCheck), deregisterCheck)},
		{pattern: "/v1/agent/check/pass/*", kind: fair.Vital, audit: auditRoutine, verbs: put(writing(localCheck), passCheck)},
		{pattern: "/v1/agent/check/warn/*", kind: fair.Vital, audit: auditRoutine, verbs: put(writing(localCheck), warnCheck)},
		{pattern: "/v1/agent/check/fail/*", kind: fair.Vital, audit: auditRoutine, verbs: put(writing(localCheck), failCheck)},
		{pattern: "/v1/agent/check/update/*", kind: fair.Vital, body: inPutOrPost, audit: auditRoutine, verbs: put(writing(localCheck), updateCheck)},
		{pattern: "/v1/agent/health/service/id/*", registry: readsByID, verbs: get(reading(localService), agentHealthByID)},
		{pattern: "/v1/agent/health/service/name/*", registry: readsByName, verbs: get(reading(namedService), agentHealthByName)},
		{pattern: "/v1/agent/why/service/*", verbs: get(reading(localService), localOnly(agentWhy))},
		{pattern: "/v1/agent/discovery-cache", verbs: get(byHandler, localOnly(agentDiscoveryCache))},
		{pattern: "/v1/agent/why/dns/*", verbs: get(byState, localOnly(agentWhyDNS))},

		{pattern: "/v1/status/leader", kind: fair.Vital, verbs: get(open, statusLeader)},
		{pattern: "/v1/status/peers", verbs: get(open, statusPeers)},
		{pattern: "/v1/connect/ca/roots", verbs: get(byState, caRoots)},
		{pattern: "/v1/agent/connect/ca/roots", verbs: get(byState, caRoots)},

		{pattern: "/v1/operator/raft/configuration", verbs: get(reading(operatorResource).atTarget(), raftConfiguration)},
		{pattern: "/v1/operator/raft/peer", verbs: all(writing(operatorResource).atTarget(), removePeer, http.MethodDelete)},
		{pattern: "/v1/operator/raft/transfer-leader", verbs: post(writing(operatorResource).atTarget(), transferLeader)},
		{pattern: "/v1/operator/autopilot/configuration", uploader: writing(operatorResource), body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, getAutopilot}, {http.MethodPut, byState, putAutopilot}}},
		{pattern: "/v1/operator/autopilot/health", verbs: get(reading(operatorResource).atTarget(), autopilotHealth)},
		{pattern: "/v1/operator/autopilot/state", verbs: get(reading(operatorResource).atTarget(), autopilotState)},
		{pattern: "/v1/operator/keyring", body: inAllWrites, audit: auditSecrets, verbs: []verb{
			{http.MethodGet, reading(keyringResource), listKeyring}, {http.MethodPost, writing(keyringResource), changeKeyring(apitype.InstallKey)},
			{http.MethodPut, writing(keyringResource), changeKeyring(apitype.UseKey)}, {http.MethodDelete, writing(keyringResource), changeKeyring(apitype.RemoveKey)},
		}},
		{pattern: "/v1/operator/doctor", verbs: get(byHandler, examine)},
		{pattern: "/v1/operator/usage", verbs: get(byState, operatorUsage)},
		{pattern: "/v1/operator/migration", body: inPutOrPost, verbs: []verb{{http.MethodGet, byState, localOnly(getMigration)}, {http.MethodPut, byState, localOnly(stepMigration)}}},
		{pattern: "/v1/operator/migration/data", body: inPutOrPost, audit: auditSecrets, verbs: []verb{{http.MethodGet, byHandler, localOnly(exportMigration)}, {http.MethodPut, byHandler, localOnly(importMigration)}}},
		{pattern: "/v1/operator/migration/heartbeat", audit: auditRoutine, verbs: put(byState, localOnly(migrationHeartbeat))},

		{pattern: "/v1/coordinate/datacenters", verbs: get(byHandler, requireCoordinates(coordinateDatacenters)), ignoresNamespace: true},
		{pattern: "/v1/coordinate/nodes", verbs: get(byState, requireCoordinates(coordinateNodes)), ignoresNamespace: true},
		{pattern: "/v1/coordinate/node/*", verbs: get(byState, requireCoordinates(coordinateNode)), ignoresNamespace: true},
		{pattern: "/v1/coordinate/update", body: inPutOrPost, audit: auditRoutine, verbs: put(byState, requireCoordinates(updateCoordinate)), ignoresNamespace: true},

		{pattern: "/v1/event/fire/*", body: inPutOrPost, verbs: put(writing(namedEvent).atTarget(), fireEvent)},
		{pattern: "/v1/event/list", verbs: get(byHandler, listEvents)},

		{pattern: "/v1/snapshot", body: inPutOrPost, audit: auditSecrets, verbs: []verb{{http.MethodGet, writing(aclResource).atTarget(), saveSnapshot}, {http.MethodPut, writing(aclResource).atTarget(), restoreSnapshot}}},
		{pattern: "/v1/snapshot/dry-run", body: inPutOrPost, verbs: put(writing(aclResource).atTarget(), dryRunRestore)},
	}
}

// accessControl returns the ACL endpoints, which respond with 401 if ACLs are disabled.
func accessControl() []route {
	const getMethod, putMethod, deleteMethod = http.MethodGet, http.MethodPut, http.MethodDelete
	return []route{
		{pattern: "/v1/acl/bootstrap", body: inPutOrPost, verbs: put(byState, requireACLs(bootstrap))},
		{pattern: "/v1/acl/replication", verbs: []verb{{getMethod, open, requireACLs(aclReplication)}, {putMethod, byState, requireACLs(resetACLReplication)}}},
		{pattern: "/v1/acl/explain", verbs: get(byHandler, requireACLs(localOnly(explainAccess)))},
		{pattern: "/v1/internal/acl/authorize", body: inPutOrPost, audit: auditNoWrites, verbs: post(byHandler, requireACLs(localOnly(authorize)))},
		{pattern: "/v1/agent/token/*", body: inPutOrPost, verbs: put(writing(thisAgent), setAgentToken)},

		{pattern: "/v1/acl/tokens", audit: auditSecrets, verbs: get(byState, requireACLs(listTokens))},
		{pattern: "/v1/acl/token", body: inPutOrPost, verbs: put(byState, requireACLs(createToken))},
		{pattern: "/v1/acl/token/self", audit: auditSecrets, verbs: get(byState, requireACLs(readOwnToken))},
		{pattern: "/v1/acl/token/*", body: inPutOrPost, audit: auditSecrets, verbs: []verb{{getMethod, byState, requireACLs(readToken)}, {putMethod, byState, requireACLs(changeToken)}, {deleteMethod, byState, requireACLs(deleteToken)}}},

		{pattern: "/v1/acl/policies", verbs: get(byState, requireACLs(listPolicies))},
		{pattern: "/v1/acl/policy", body: inPutOrPost, verbs: put(byState, requireACLs(createPolicy))},
		{pattern: "/v1/acl/policy/name/*", verbs: get(byState, requireACLs(readPolicyByName))},
		{pattern: "/v1/acl/policy/*", body: inPutOrPost, verbs: []verb{{getMethod, byState, requireACLs(readPolicy)}, {putMethod, byState, requireACLs(updatePolicy)}, {deleteMethod, byState, requireACLs(deletePolicy)}}},

		{pattern: "/v1/acl/roles", verbs: get(byState, requireACLs(listRoles))},
		{pattern: "/v1/acl/role", body: inPutOrPost, verbs: put(byState, requireACLs(createRole))},
		{pattern: "/v1/acl/role/name/*", verbs: get(byState, requireACLs(readRoleByName))},
		{pattern: "/v1/acl/role/*", body: inPutOrPost, verbs: []verb{{getMethod, byState, requireACLs(readRole)}, {putMethod, byState, requireACLs(updateRole)}, {deleteMethod, byState, requireACLs(deleteRole)}}},

		{pattern: "/v1/acl/templated-policies", verbs: get(reading(aclResource), requireACLs(listTemplates))},
		{pattern: "/v1/acl/templated-policy/name/*", verbs: get(reading(aclResource), requireACLs(readTemplate))},
		{pattern: "/v1/acl/templated-policy/preview/*", body: inPutOrPost, audit: auditNoWrites, verbs: post(reading(aclResource), requireACLs(previewTemplate))},

		{pattern: "/v1/acl/auth-methods", verbs: get(byState, requireACLs(listAuthMethods))},
		{pattern: "/v1/acl/auth-method", body: inPutOrPost, verbs: put(byState, requireACLs(createAuthMethod))},
		{pattern: "/v1/acl/auth-method/*", body: inPutOrPost, audit: auditSecrets, verbs: []verb{{getMethod, byState, requireACLs(readAuthMethod)}, {putMethod, byState, requireACLs(updateAuthMethod)}, {deleteMethod, byState, requireACLs(deleteAuthMethod)}}},

		{pattern: "/v1/acl/binding-rules", verbs: get(byState, requireACLs(listBindingRules))},
		{pattern: "/v1/acl/binding-rule", body: inPutOrPost, verbs: put(byState, requireACLs(createBindingRule))},
		{pattern: "/v1/acl/binding-rule/*", body: inPutOrPost, verbs: []verb{{getMethod, byState, requireACLs(readBindingRule)}, {putMethod, byState, requireACLs(updateBindingRule)}, {deleteMethod, byState, requireACLs(deleteBindingRule)}}},

		{pattern: "/v1/acl/login", body: inPutOrPost, verbs: post(byState, requireACLs(logIn))},
		{pattern: "/v1/acl/logout", verbs: post(byState, requireACLs(logOut))},
	}
}

// mesh returns the service mesh endpoints, which respond like an agent with the mesh disabled.
func mesh() []route {
	return []route{
		{pattern: "/v1/agent/connect/ca/leaf/*", verbs: get(open, connectDisabled)},
		{pattern: "/v1/agent/connect/authorize", verbs: post(open, connectDisabled)},
		{pattern: "/v1/connect/ca/configuration", verbs: all(open, connectDisabled, http.MethodGet, http.MethodPut)},
		{pattern: "/v1/catalog/connect/*", verbs: get(byState, noInstances)},
		{pattern: "/v1/health/connect/*", verbs: get(byState, noInstances)},
		{pattern: "/v1/health/ingress/*", verbs: get(byState, noInstances)},
		{pattern: "/v1/catalog/gateway-services/*", verbs: get(open, noEntries)},
		{pattern: "/v1/config", verbs: put(open, unimplemented)},
		{pattern: "/v1/config/*", verbs: []verb{{http.MethodGet, open, configEntry}, {http.MethodDelete, open, unimplemented}}},
		{pattern: "/v1/connect/intentions", verbs: []verb{{http.MethodGet, open, noEntries}, {http.MethodPost, open, unimplemented}}},
		{pattern: "/v1/connect/intentions/*", verbs: all(open, unimplemented, http.MethodGet, http.MethodPut, http.MethodDelete)},
		{pattern: "/v1/discovery-chain/*", verbs: all(open, unimplemented, http.MethodGet, http.MethodPost)},
		{pattern: "/v1/exported-services", verbs: get(open, noEntries)},
		{pattern: "/v1/peerings", verbs: get(open, noEntries)},
		{pattern: "/v1/peering", verbs: all(open, unimplemented, http.MethodPost)},
		{pattern: "/v1/peering/*", verbs: all(open, unimplemented, http.MethodGet, http.MethodPost, http.MethodDelete)},
	}
}

// unimplemented rejects a known but unsupported endpoint, so that it cannot be mistaken for a
// success.
func unimplemented(c *call) (any, error) {
	return nil, notImplemented(c.r.Method + " " + c.route.pattern)
}
