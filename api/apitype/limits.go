package apitype

// MaxEventSize is the maximum encoded size of a user event in bytes, including its name and
// filters. Clients rely on this exact limit, and an event of this size fits in a gossip packet.
const MaxEventSize = 512
