using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Client;

/// <summary>Derives a <see cref="NamespaceLock"/> from the client's latest map.</summary>
internal static class NamespaceLockReader
{
    /// <summary>Returns the lock of the context's namespace. It has no owners if the pool has been removed.</summary>
    public static NamespaceLock Read(PoolContext pool)
    {
        OsdMap map = pool.Objecter.Map!;
        bool poolExists = pool.Handle.Find(map) is not null;
        NamespaceState? state = poolExists ? map.FindNamespace(pool.PoolId, pool.Namespace) : null;

        IEnumerable<NamespaceLockOwner> owners = (state?.Writers ?? []).Select(ToOwner);
        ImmutableArray<PreviousServer> servers = state?.PreviousServers ?? [];
        IEnumerable<string> takenOver = servers.Where(static s => s.IsTakenOver).Select(static s => s.Name);
        IEnumerable<string> resumable = servers.Where(static s => !s.IsTakenOver).Select(static s => s.Name);
        return new NamespaceLock(map.Epoch.Value, [.. owners], [.. takenOver]) { ResumableEndpoints = [.. resumable] };
    }

    private static NamespaceLockOwner ToOwner(NamespaceWriter writer) =>
        new(
            writer.Entity,
            ClientId: writer.Incarnation,
            writer.Host,
            Since: DateTimeOffset.FromUnixTimeMilliseconds(writer.SinceUnixMs),
            Epoch: writer.Since.Value,
            writer.Endpoint,
            writer.IsShared
        );
}
