namespace Cairn.Maps.Monitors;

/// <summary>The name and addresses of a monitor.</summary>
/// <param name="Name">The name without the prefix: "a" for mon.a.</param>
/// <param name="Address">The HOST:PORT of its gRPC service, which clients and OSDs call.</param>
/// <param name="RaftAddress">The HOST:PORT that the monitors use to communicate with each other.</param>
public sealed record MonitorEntry(string Name, string Address, string RaftAddress);
