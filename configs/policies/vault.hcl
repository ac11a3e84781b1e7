# ACL policy for Vault with Consul storage at the default path.
key_prefix "vault/" { policy = "write" } # data and the leader lock
session_prefix ""   { policy = "write" } # the session that holds the lock
service "vault"     { policy = "write" } # registration of the active and standby servers
agent_prefix ""     { policy = "read" }
