using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;

namespace Cairn.Volumes.Writing;

/// <summary>
/// The volumes that a client has locked for writing. The cluster sees the client as one writer, no matter how many times it has opened a
/// volume.
/// </summary>
internal sealed class VolumeLockRegistry
{
    private static readonly ConditionalWeakTable<CairnClient, VolumeLockRegistry> Registries = [];

    /// <summary>
    /// The lock owner of each volume in this process, by volume ID. With two owners, neither would know what the other writes.
    /// </summary>
    public ConcurrentDictionary<string, object> Owners { get; } = [];

    public static VolumeLockRegistry GetOrCreate(CairnClient client) => Registries.GetOrCreateValue(client);
}
