namespace Cairn.Client;

/// <summary>How full a cluster is.</summary>
/// <param name="CapacityBytes">The total capacity of all OSDs.</param>
/// <param name="UsedBytes">The bytes in use, counting every copy.</param>
/// <param name="AvailableBytes">The bytes that are free.</param>
/// <param name="Pools">What each pool holds.</param>
public sealed record ClusterUsage(long CapacityBytes, long UsedBytes, long AvailableBytes, IReadOnlyList<PoolUsage> Pools);

/// <summary>What a pool holds.</summary>
/// <param name="Name">The pool's name.</param>
/// <param name="Objects">How many objects.</param>
/// <param name="Bytes">The size of their data, not counting extra copies.</param>
/// <param name="AvailableBytes">How much more can be written before an OSD is full; copies don't count.</param>
public sealed record PoolUsage(string Name, long Objects, long Bytes, long AvailableBytes);
