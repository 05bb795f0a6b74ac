namespace Cairn.Client;

/// <summary>The space usage of a cluster.</summary>
/// <param name="CapacityBytes">The total capacity of all OSDs.</param>
/// <param name="UsedBytes">The bytes in use, including all replicas.</param>
/// <param name="AvailableBytes">The free bytes.</param>
/// <param name="Pools">The usage of each pool.</param>
public sealed record ClusterUsage(
    long CapacityBytes,
    long UsedBytes,
    long AvailableBytes,
    IReadOnlyList<PoolUsage> Pools
);

/// <summary>The space usage of a pool.</summary>
/// <param name="Name">The pool name.</param>
/// <param name="Objects">The number of objects.</param>
/// <param name="Bytes">The size of their data, including snapshots and excluding replication.</param>
/// <param name="AvailableBytes">
/// The amount of data that can still be written before an OSD is full, excluding replication.
/// </param>
public sealed record PoolUsage(string Name, long Objects, long Bytes, long AvailableBytes);
