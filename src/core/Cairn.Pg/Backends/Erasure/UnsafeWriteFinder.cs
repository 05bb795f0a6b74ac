using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Finds the interrupted writes that are in the authoritative log, but on too few shards to be applied.</summary>
/// <remarks>
/// The oldest log shows that a write was interrupted only if a shard that lacks the write is running. If that shard is
/// down, the write is in the authoritative log, and an activation would replace the previous version irrevocably. The
/// shards are counted generously, so that a write is never discarded merely because a copy has not been queried.
/// </remarks>
internal sealed class UnsafeWriteFinder(PgContext pg)
{
    /// <summary>Examines the adopted log. The missing sets of all replicas must be known.</summary>
    /// <param name="applied">The newest write that any shard is known to have applied.</param>
    /// <param name="acknowledgedLimit">No write after this one has been acknowledged to a client.</param>
    /// <returns>Null if all writes can be applied.</returns>
    public UnsafeWrites? Find(Eversion applied, Eversion acknowledgedLimit)
    {
        foreach (LogEntry write in ListUnappliedWrites(applied))
        {
            // A removal needs no shard of any version.
            if (write.IsDelete)
            {
                continue;
            }

            bool mayBeAcknowledged = write.Version <= acknowledgedLimit;
            bool isUnsafe = mayBeAcknowledged ? WouldDestroyLastVersion(write) : LacksRedundancy(write);
            if (isUnsafe)
            {
                // After a split, the newest committed version may be that of a sibling's write, which this log lacks.
                Eversion committed = mayBeAcknowledged ? applied : acknowledgedLimit;
                Eversion previous = GetVersionBefore(write);
                return new UnsafeWrites(After: committed > previous ? committed : previous, mayBeAcknowledged);
            }
        }

        return null;
    }

    /// <summary>Lists the writes that may still be pending on every shard that has them, oldest first.</summary>
    private List<LogEntry> ListUnappliedWrites(Eversion applied)
    {
        List<LogEntry> writes = [];
        HashSet<ObjectId> objects = [];
        for (int index = pg.Log.Count - 1; index >= 0; index--)
        {
            // An activation that has completed has committed all earlier writes.
            Eversion version = pg.Log.GetVersionAt(index);
            if (version <= applied || version.Epoch < pg.History.LastIntervalStarted)
            {
                break;
            }

            LogEntry entry = pg.Log[index];
            if (!entry.ChangesObject)
            {
                continue;
            }

            // An object is written again only after its previous write, and thus all earlier ones, have been committed.
            if (!objects.Add(entry.Object))
            {
                break;
            }

            writes.Add(entry);
        }

        writes.Reverse();
        return writes;
    }

    /// <summary>Whether a write is on fewer shards than the PG would need in order to acknowledge it.</summary>
    private bool LacksRedundancy(LogEntry write) => CountShards(write.Object, write.Version) < pg.Pool.MinSize;

    /// <summary>Whether a write cannot be decoded, while the version that it replaces can, or may become so.</summary>
    private bool WouldDestroyLastVersion(LogEntry write)
    {
        bool isDecodable = CountShards(write.Object, write.Version) >= pg.Pool.DataShards;
        if (isDecodable || write.PriorVersion == Eversion.Zero)
        {
            return false;
        }

        bool mayShardsReturn = !LossDetector.ListAwaitedHolders(pg).IsEmpty;
        return mayShardsReturn || CountShards(write.Object, write.PriorVersion) >= pg.Pool.DataShards;
    }

    /// <summary>Counts the different shards that may have the version of an unapplied write, or the one before it.</summary>
    private int CountShards(ObjectId id, Eversion version)
    {
        HashSet<ShardId> shards = [];
        if (MayHave(pg.BuildInfo(), pg.Missing, id, version))
        {
            shards.Add(pg.Whoami.Shard);
        }

        foreach (Peer peer in pg.Peers.All)
        {
            MissingSet? missing = peer.RestartsBackfill ? null : peer.Missing;
            if (MayHave(peer.Info, missing, id, version))
            {
                shards.Add(peer.Id.Shard);
            }
        }

        return shards.Count;
    }

    /// <param name="missing">What the copy lacks of the authoritative log, or null if that is not known.</param>
    private static bool MayHave(PgInfo info, MissingSet? missing, ObjectId id, Eversion version)
    {
        if (missing is null)
        {
            return info.LastUpdate >= version && info.LastBackfill.Covers(id);
        }

        if (missing.TryGet(id, out MissingItem item))
        {
            return item.Have == version;
        }

        // A shard with a pending write has the previous version too.
        return info.LastBackfill.Covers(id);
    }

    /// <summary>Returns the version before an entry and before the writes that were merged into it.</summary>
    private Eversion GetVersionBefore(LogEntry entry)
    {
        // A merged write that stayed in the log would be acknowledged when it is resent, although its data was discarded.
        int index = pg.Log.IndexAtOrBefore(entry.Version);
        while (index > 0 && pg.Log.IsMergedAt(index - 1))
        {
            index--;
        }

        return index > 0 ? pg.Log.GetVersionAt(index - 1) : pg.Log.Tail;
    }
}
