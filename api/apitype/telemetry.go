package apitype

import "time"

// Metrics holds the metrics of one collection interval, in the form that responses contain.
type Metrics struct {
	// Timestamp is when the interval began.
	Timestamp string
	Gauges    []Gauge
	Points    []Point
	Counters  []Sample
	Samples   []Sample
}

// Gauge is the most recent value of a metric.
type Gauge struct {
	Name   string
	Value  float64
	Labels map[string]string
}

// Point is a metric whose values are listed individually, in the order in which they were recorded.
type Point struct {
	Name   string
	Points []float32
}

// Sample aggregates the values that were recorded for one metric during an interval. Durations are
// in milliseconds. Rate is Sum per second.
type Sample struct {
	Name   string
	Count  int
	Rate   float64
	Sum    float64
	Min    float64
	Max    float64
	Mean   float64
	Stddev float64
	Labels map[string]string
}

// MetricsHistory holds an agent's request rates, latency and memory use during the last hour.
type MetricsHistory struct {
	// End is when the last interval in Moments ended. Seconds is the length of each interval.
	End     time.Time
	Seconds int
	// Moments has one element for each interval, oldest first.
	Moments []MetricsMoment
}

// MetricsMoment holds an agent's activity during one interval of a few seconds.
type MetricsMoment struct {
	// Requests, Failures and Queries are rates per second. They count HTTP requests, HTTP responses
	// with a status of 500 or above, and DNS queries.
	Requests, Failures, Queries float64
	// Latency is the median latency of HTTP requests in milliseconds, excluding blocking queries.
	// It is zero if there were no such requests.
	Latency float64
	// Memory is the number of bytes that the process has obtained from the operating system.
	Memory float64
}

// Host describes the machine that an agent runs on. Sizes are in bytes.
type Host struct {
	Memory *HostMemory
	CPU    []HostCPU
	Host   *HostSystem
	Disk   *HostDisk
	// CollectionTime is when this information was collected, in Unix nanoseconds.
	CollectionTime int64
	// Errors describes the information that could not be collected. It is null if there were no
	// errors.
	Errors []string
}

// HostMemory describes the memory of a machine.
type HostMemory struct {
	Total       uint64  `json:"total"`
	Available   uint64  `json:"available"`
	Used        uint64  `json:"used"`
	UsedPercent float64 `json:"usedPercent"`
	Free        uint64  `json:"free"`
	Buffers     uint64  `json:"buffers"`
	Cached      uint64  `json:"cached"`
	SwapTotal   uint64  `json:"swapTotal"`
	SwapFree    uint64  `json:"swapFree"`
}

// HostCPU describes one logical processor.
type HostCPU struct {
	CPU       int      `json:"cpu"`
	VendorID  string   `json:"vendorId"`
	Family    string   `json:"family"`
	Model     string   `json:"model"`
	Cores     int      `json:"cores"`
	ModelName string   `json:"modelName"`
	MHz       float64  `json:"mhz"`
	CacheSize int      `json:"cacheSize"` // KiB
	Flags     []string `json:"flags"`
}

// HostSystem describes the operating system of a machine.
type HostSystem struct {
	Hostname        string `json:"hostname"`
	Uptime          uint64 `json:"uptime"`   // seconds
	BootTime        uint64 `json:"bootTime"` // Unix seconds
	Procs           uint64 `json:"procs"`
	OS              string `json:"os"`
	Platform        string `json:"platform"`
	PlatformFamily  string `json:"platformFamily"`
	PlatformVersion string `json:"platformVersion"`
	KernelVersion   string `json:"kernelVersion"`
	KernelArch      string `json:"kernelArch"`
	HostID          string `json:"hostId"`
}

// HostDisk is the file system that the agent keeps its data on.
type HostDisk struct {
	Path              string  `json:"path"`
	Fstype            string  `json:"fstype"`
	Total             uint64  `json:"total"`
	Free              uint64  `json:"free"`
	Used              uint64  `json:"used"`
	UsedPercent       float64 `json:"usedPercent"`
	InodesTotal       uint64  `json:"inodesTotal"`
	InodesUsed        uint64  `json:"inodesUsed"`
	InodesFree        uint64  `json:"inodesFree"`
	InodesUsedPercent float64 `json:"inodesUsedPercent"`
}
