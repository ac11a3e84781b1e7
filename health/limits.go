package health

// Limits of a check. Replies repeat the checks of a node for each instance on it,
// which multiplies their size.
const (
	// MaxText is the maximum length of the name, notes and status of a check in
	// bytes.
	MaxText = 4 << 10
	// MaxOutput is the maximum length of a check's output in the catalog in bytes.
	// The limit of agents is lower, see check_output_max_size.
	MaxOutput = 512 << 10
)

// Limits of a traffic policy. Each instance is compared with each rule when a service changes.
const (
	maxWeightRules = 256
	// maxPolicyBytes limits the service name and all selectors together.
	maxPolicyBytes = 64 << 10
	// maxWeightMeta is the length in bytes that agents accept for a metadata key.
	maxWeightMeta = 128
	// maxWeightTag limits the tag prefix in bytes. Responses repeat it for each instance.
	maxWeightTag = 256
	// MinPercent is the smallest positive [WeightRule.Percent].
	MinPercent = 0.01
	// MaxOverloadLimit is the largest [TrafficPolicy.MaxOverloadPercent].
	MaxOverloadLimit = 1000
	// DefaultOverloadPercent applies if that field is zero.
	DefaultOverloadPercent = 50
)

// Limits of drains. Drains outlive their targets, and are accepted while the servers are full.
const (
	maxNodeDrains = 16384
	// maxInstanceDrains applies to each service, so that its owner cannot use up the drains of others.
	maxInstanceDrains = 4096
	// maxDrainName limits each name of a target in bytes.
	maxDrainName = 1024
	// maxDrainReason is in bytes. Responses repeat the reason for each instance.
	maxDrainReason = 512
	// maxNamedServices is the number of services that a refusal names.
	maxNamedServices = 50
)
