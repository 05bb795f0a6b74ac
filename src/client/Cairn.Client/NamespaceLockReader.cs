using Cairn.Common;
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
        IEnumerable<NamespaceLockOwner> fenced = (state?.FencedGuests ?? []).Select(ToOwner);
        return new NamespaceLock(map.Epoch.Value, [.. owners], [.. fenced]);
    }

    private static NamespaceLockOwner ToOwner(NamespaceWriter writer) =>
        new(
            writer.Entity,
            ClientId: writer.Incarnation,
            writer.Host,
            Since: Timestamp.FromUnixMs(writer.SinceUnixMs),
            Epoch: writer.Since.Value,
            writer.Attachment,
            writer.IsShared
        );
}
