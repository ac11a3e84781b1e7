# ACL policy for Nomad servers and clients. Workloads log in with their own identities.
agent_prefix ""   { policy = "read" }  # node attributes
node_prefix ""    { policy = "read" }  # discovery of Nomad servers
service_prefix "" { policy = "write" } # Nomad's own services, and deregistration of stopped workloads
