using Cairn.Maps.Commands;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// The protocol by which a process takes over a namespace. First, the monitors record it as the writer in a new epoch.
/// Then every PG of the pool replies to one request sent with that epoch: by then its primary has the map, rejects new
/// operations from the previous writer, and has completed those in progress. From that point on, no write of the
/// previous writer can still take effect, wherever it is queued, so reads are stable.
/// </summary>
/// <remarks>
/// A primary that is partitioned together with the previous writer cannot commit anything on its own. The PG's next
/// primary replies instead.
/// </remarks>
public static class TakeoverProtocol
{
    /// <param name="seen">The epoch of the map that the caller based its decision on.</param>
    /// <param name="join">Whether to join the current writers rather than replace them.</param>
    /// <param name="isShared">Whether other processes are allowed to write concurrently.</param>
    public static Command CreateAcquireCommand(
        NamespaceId id,
        Epoch seen,
        string entity,
        ulong incarnation,
        string host,
        bool join,
        bool isShared = false
    ) =>
        new()
        {
            NamespaceAcquire = new NamespaceAcquire
            {
                Pool = id.Pool,
                Namespace = id.Name,
                SeenEpoch = seen.Value,
                Entity = entity,
                Incarnation = incarnation,
                Host = host,
                KeepWriters = join,
                Shared = isShared,
            },
        };

    /// <summary>
    /// Whether a decision based on the map of the given epoch is still current. It is not for the later of two clients
    /// that take over a namespace from the same owner, or for a client that has not seen the namespace's removal.
    /// </summary>
    public static bool IsUnchangedSince(OsdMap map, NamespaceId id, Epoch seen)
    {
        // A namespace without state may have lost it in the most recent pruning, so that counts as its last change.
        NamespaceState? state = map.Namespaces.GetValueOrDefault(id);
        Epoch lastChange = state is null ? map.NamespacesPrunedIn : state.Generation;
        return lastChange <= seen;
    }

    /// <summary>
    /// Returns the PGs that must reply before the new writer can start. PGs that split off later have their parent's
    /// map or a newer one.
    /// </summary>
    /// <param name="map">The map of the epoch in which the namespace was acquired, or a later one.</param>
    public static IEnumerable<PgId> GetBarrierPgs(OsdMap map, long pool)
    {
        uint count = map.Pools.TryGetValue(pool, out Pool? found) ? found.PgNum : 0;
        for (uint seed = 0; seed < count; seed++)
        {
            yield return new PgId(pool, seed);
        }
    }
}
