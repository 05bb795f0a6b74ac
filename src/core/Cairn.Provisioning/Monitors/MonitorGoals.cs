using System.Collections.Immutable;

namespace Cairn.Provisioning.Monitors;

/// <summary>This host has the configuration and the CA of a new cluster, and runs its first monitor.</summary>
/// <param name="Name">The monitor of this host.</param>
/// <param name="Monitors">All monitors of the new cluster. It may be empty if the configuration exists.</param>
/// <param name="Mode">The mode of data connections, "crc" or "secure". The default is secure.</param>
public sealed record CreateCluster(string Name, ImmutableArray<NewMonitor> Monitors, string? Mode) : Goal;

/// <summary>A monitor of a new cluster, and its IP address.</summary>
public sealed record NewMonitor(string Name, string Address);

/// <summary>A monitor is added to the cluster, or moved to this host, and runs.</summary>
/// <param name="Address">Its IP address. By default, it is the one from which the host reaches the monitors.</param>
public sealed record JoinMonitor(string Name, string? Address) : Goal;

/// <summary>A monitor whose configuration and key are in place runs.</summary>
public sealed record RunMonitor(string Name) : Goal;

/// <summary>A monitor in a container has a data directory. The container starts it.</summary>
/// <param name="IsNewCluster">Whether a new directory creates the cluster, instead of copying the other monitors.</param>
public sealed record PrepareMonitor(string Name, bool IsNewCluster) : Goal;
