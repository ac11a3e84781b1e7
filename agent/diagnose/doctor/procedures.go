package doctor

import "github.com/muster-sd/muster/agent/diagnose/remedy"

// These are procedures in the manual. A remedy links to one if making the change with a single
// restart or reload would split the cluster or lock clients out.
const (
	gossipProcedure       = "docs/operations/encryption.md#enabling-encryption-in-a-running-cluster"
	keyProcedure          = "docs/operations/encryption.md#rotating-the-key"
	tlsProcedure          = "docs/operations/encryption.md#enabling-tls-in-a-running-cluster"
	caProcedure           = "docs/operations/encryption.md#rotating-the-ca"
	aclProcedure          = "docs/operations/access-control.md#enabling-acls-in-a-running-cluster"
	growProcedure         = "docs/operations/cluster.md#growing-from-one-server-to-three"
	resetProcedure        = "docs/operations/recovery.md#resetting-one-server"
	recoveryProcedure     = "docs/operations/recovery.md"
	emptyServersProcedure = "docs/operations/recovery.md#restoring-into-empty-servers"
	twoClustersProcedure  = "docs/operations/recovery.md#two-clusters"
	formerServerProcedure = "docs/operations/recovery.md#former-servers-after-a-recovery"
	refusalProcedure      = "docs/operations/recovery.md#client-agents-that-refuse-a-server"
	oldReleaseProcedure   = "docs/operations/upgrading.md#upgrading-from-an-older-release"
	upgradeProcedure      = "docs/operations/upgrading.md#rolling-upgrade"
)

const (
	oneAtATime = remedy.OneAtATime

	gossipRounds = "three rolling restarts, each finished on all agents before the next: with encrypt, encrypt_verify_outgoing = false and encrypt_verify_incoming = false; " +
		"then without encrypt_verify_outgoing; then without encrypt_verify_incoming. See " + gossipProcedure + "."
	tlsRounds = "three rounds of reloads, each finished on all agents before the next: certificates; then verify_outgoing and verify_server_hostname; then verify_incoming. See " + tlsProcedure + "."
	aclRounds = `Enable ACLs with default_policy = "allow", give all agents, services, clients and DNS their tokens, and only then change it to "deny". See ` + aclProcedure + "."

	snapshotFirst = "Save a snapshot before you delete anything."
	restoreCaveat = `A restore undoes the later writes to keys, tokens and other data. "muster snapshot restore -dry-run FILE" names the affected tokens, but not the keys.`
)
