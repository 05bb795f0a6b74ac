namespace Cairn.Maps.Monitors;

/// <summary>A monitor, and where it listens.</summary>
/// <param name="Name">"a" of mon.a.</param>
/// <param name="Address">The HOST:PORT of its gRPC service, which clients and OSDs call.</param>
/// <param name="RaftAddress">HOST:PORT where the monitors speak with each other.</param>
public sealed record MonitorEntry(string Name, string Address, string RaftAddress);
