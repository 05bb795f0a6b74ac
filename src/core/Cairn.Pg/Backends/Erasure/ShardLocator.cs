using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Knows which copies have which shards of an object. An object is readable if k different shards have the same
/// version.
/// </summary>
internal sealed class ShardLocator(PgCore pg)
{
    /// <summary>How many times a rebuild is retried within <see cref="PgOptions.ReadErrorGraceMs"/>.</summary>
    private const int RetriesInGracePeriod = 10;

    private long _queryAtMs;

    /// <summary>The objects that are missing on a copy that takes part in writes, each listed once.</summary>
    public IEnumerable<MissingItem> Missing =>
        pg.Missing.Items.Concat(pg.Replicas.SelectMany(ListMissingOnPeer)).DistinctBy(static item => item.Object);

    /// <summary>Asks the awaited copies for their state, and resumes the rebuilds for which it has changed.</summary>
    public void OnTick()
    {
        if (pg.Damage.Records.Count == 0)
        {
            return;
        }

        List<PeerId> stillAwaited = ListAwaitedCopies();
        SortedSet<PeerId> toQuery = [];
        foreach (DamageRecord record in pg.Damage.Records)
        {
            if (record.Delay is not RebuildDelay delay)
            {
                continue;
            }

            if (delay.Awaited.All(stillAwaited.Contains))
            {
                toQuery.UnionWith(delay.Awaited);
            }
            else
            {
                // A stray is awaited briefly after each of its notifies, so the attempts so far must still count.
                record.Delay = delay with { Awaited = [] };
                pg.MarkStatsDirty();
                pg.WakeAt(pg.NowMs);
            }
        }

        if (pg.NowMs >= _queryAtMs)
        {
            _queryAtMs = pg.NowMs + pg.Options.ResendMs;
            QueryCopies(toQuery);
        }
    }

    public bool IsMissingAnywhere(ObjectId id)
    {
        bool isMissing = pg.Missing.Contains(id);
        foreach (PeerId copy in pg.Replicas)
        {
            isMissing |= pg.Peers[copy].Missing!.Contains(id);
        }

        return isMissing;
    }

    /// <summary>
    /// Lists the copies (OSDs that hold a shard) that have or might have a version of an object, best first.
    /// </summary>
    public List<PeerId> FindCopies(ObjectId id, Eversion version)
    {
        // The best copies are those that take part in writes: this one and the replicas.
        List<PeerId> copies = pg.Missing.Contains(id) ? [] : [pg.Whoami];
        copies.AddRange(pg.Replicas.Where(copy => pg.Peers[copy].HasObject(id, version)));

        // A backfill target, which is being filled from scratch, can duplicate a shard, so the count then proves
        // nothing.
        bool hasEveryShard = copies.Count >= pg.Pool.Size && pg.BackfillTargets.IsEmpty;
        if (hasEveryShard)
        {
            return copies;
        }

        // Next come the strays that are known to have the version.
        foreach (Peer peer in pg.Peers.All)
        {
            if (!copies.Contains(peer.Id) && peer.HasObject(id, version))
            {
                copies.Add(peer.Id);
            }
        }

        // Last come the peers whose log does not show whether they have it.
        foreach (Peer peer in pg.Peers.All)
        {
            if (pg.MissingLocator.MightHaveObject(peer, id, version))
            {
                copies.Add(peer.Id);
            }
        }

        return copies;
    }

    /// <summary>Like <see cref="FindCopies"/>, but empty unless the object can be rebuilt from them.</summary>
    public List<PeerId> FindRecoverySources(ObjectId id, Eversion version)
    {
        List<PeerId> copies = FindCopies(id, version);
        return HasEnoughShards(copies) && !IsRebuildDelayed(id, version) ? copies : [];
    }

    /// <summary>
    /// Whether an object cannot be rebuilt. One that lacks a block stays unfound while its rebuild is retried, or an
    /// administrator could give it up only between two attempts.
    /// </summary>
    public bool IsUnfound(MissingItem item)
    {
        bool isBeingRetried = pg.Damage.Find(item.Object, item.Need) is { Delay.FailedAttempts: > 0 };
        return isBeingRetried || FindRecoverySources(item.Object, item.Need).Count == 0;
    }

    private bool IsRebuildDelayed(ObjectId id, Eversion version)
    {
        RebuildDelay? delay = pg.Damage.Find(id, version)?.Delay;
        return delay is not null && (delay.Awaited.Count > 0 || pg.NowMs < delay.RetryAtMs);
    }

    /// <summary>Whether the copies hold at least k different shards.</summary>
    public bool HasEnoughShards(List<PeerId> copies) =>
        copies.DistinctBy(static copy => copy.Shard).Count() >= pg.Backend.DataShards;

    /// <summary>
    /// Lists the copies that may have a shard, but have not reported their objects. A copy on an OSD that is down is
    /// awaited until that OSD returns, or until an administrator gives up its data.
    /// </summary>
    public List<PeerId> ListAwaitedCopies()
    {
        if (pg.HasBeenClean)
        {
            return [];
        }

        // The late notify of a stray can bring back intervals that were discarded when the PG became clean.
        IEnumerable<PastInterval> sinceClean = pg.PastIntervals.Intervals.Where(i =>
            i.Last >= pg.History.LastEpochClean
        );
        IEnumerable<PeerId> formerMembers = sinceClean.SelectMany(ListSurvivingMembers);
        IEnumerable<PeerId> silent = formerMembers.Where(copy => copy != pg.Whoami && !pg.Peers.Contains(copy));
        return [.. silent.Union(pg.MissingLocator.UnqueriedPeers)];
    }

    /// <summary>Whether the version is still the object's newest. A late gather may be for an older one.</summary>
    public bool IsCurrent(ObjectId id, Eversion version)
    {
        if (pg.Missing.TryGet(id, out MissingItem item))
        {
            return item.Need == version;
        }

        bool hasNewerWrite = pg.Log.TryFindLatestChange(id, out LogEntry? entry) && entry.Version != version;
        return !hasNewerWrite && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) && stat.Version == version;
    }

    /// <summary>Postpones a rebuild that cannot decode a block, as long as that block may still become readable.</summary>
    /// <remarks>
    /// A shard that was rebuilt without the block counts as complete, so any other copy of that shard is deleted. Read
    /// errors can end at any time, so only an administrator can allow that. If the shard has no other copy, nothing is
    /// deleted, and a later repair can still decode the block.
    /// </remarks>
    /// <param name="state">The head or the clone that is being read.</param>
    /// <param name="awaited">The copies that may have the block, but could not be asked.</param>
    /// <returns>False if the shard is to be rebuilt without the block.</returns>
    public bool TryDelayRebuild(ObjectId state, Eversion version, ShardRange block, List<PeerId> awaited)
    {
        DamageRecord record = pg.Damage.GetOrAdd(state.HeadId, version);
        int failedAttempts = record.Delay?.FailedAttempts ?? 0;
        pg.MarkStatsDirty();

        List<PeerId> stillAwaited = record.IsMarkedLost ? awaited.FindAll(copy => pg.Map.IsUp(copy.Osd)) : awaited;
        if (stillAwaited.Count > 0)
        {
            record.Delay = new RebuildDelay(stillAwaited, failedAttempts, RetryAtMs: pg.NowMs);
            return true;
        }

        if (record.IsMarkedLost)
        {
            return false;
        }

        bool replacesCopy = FindCopies(state.HeadId, version).Exists(copy => copy.Shard.Value == block.Shard);
        bool wasOmittedBefore = record.OmittedBlocks.Contains((state, block.Range));
        bool hasGraceEnded = wasOmittedBefore || failedAttempts >= RetriesInGracePeriod;
        if (hasGraceEnded && !replacesCopy)
        {
            record.OmittedBlocks.Add((state, block.Range));
            return false;
        }

        long retryAtMs = pg.NowMs + (pg.Options.ReadErrorGraceMs / RetriesInGracePeriod);
        record.Delay = new RebuildDelay(Awaited: [], failedAttempts + 1, retryAtMs);
        return true;
    }

    /// <summary>Reports that too few shards can read a stripe of an object.</summary>
    public void RecordLostStripe(ObjectId id, Eversion version) => pg.Scrub.OnStripeLost(id, version);

    /// <summary>Marks a shard that lacks the object as missing, so that recovery rebuilds it.</summary>
    public void RecordAbsent(PeerId copy, ObjectId id, Eversion version)
    {
        // The local shard is read only if it has the version, so it was marked as missing during the read.
        if (copy == pg.Whoami || !IsCurrent(id, version))
        {
            return;
        }

        pg.MissingLocator.RecordMissingOnPeer(copy, id, version);
        if (IsMissingAnywhere(id))
        {
            ScheduleRecovery();
        }
    }

    /// <summary>Has a shard with bad blocks replaced, if it takes part in writes. Until then it is still read.</summary>
    public void RequestRepair(PeerId copy, ObjectId id, Eversion version)
    {
        if (!IsCurrent(id, version) || !HoldsObjectAsMember(copy, id, version))
        {
            return;
        }

        // A repair reads the other shards too, so repairs that fail would otherwise start each other forever.
        bool isLeftToScrub = pg.Damage.Find(id, version)?.Failure is not null;
        if (isLeftToScrub)
        {
            return;
        }

        pg.Damage.GetOrAdd(id, version).ShardsToRepair.Add(copy);
        ScheduleRecovery();
    }

    private bool HoldsObjectAsMember(PeerId copy, ObjectId id, Eversion version)
    {
        if (copy == pg.Whoami)
        {
            return !pg.Missing.Contains(id);
        }

        return pg.Replicas.Contains(copy) && pg.Peers[copy].HasObject(id, version);
    }

    private void ScheduleRecovery()
    {
        pg.IsClean = false;
        pg.MarkStatsDirty();
        pg.WakeAt(pg.NowMs);
    }

    private void QueryCopies(SortedSet<PeerId> copies)
    {
        foreach (PeerId copy in copies)
        {
            if (pg.Peers.TryGet(copy, out Peer? peer))
            {
                pg.QueryMissing(peer);
            }
            else if (pg.Map.GetOsd(copy.Osd) is { Up: true })
            {
                // An OSD that has no copy any more reports that only if it is asked.
                pg.Send(copy, new PgQuery(QueryKind.Info, Since: default) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }

    /// <summary>Lists the members of a past interval whose data has not been destroyed or given up.</summary>
    private IEnumerable<PeerId> ListSurvivingMembers(PastInterval past)
    {
        IEnumerable<PeerId> members = past.IsUnknown
            ? ListAllPossibleCopies()
            : PeerId.FromSet(past.Acting, isSharded: true);
        foreach (PeerId member in members)
        {
            OsdState? state = pg.Map.GetOsd(member.Osd);
            if (state is null || state.Destroyed || state.IsMarkedLost)
            {
                continue;
            }

            bool mayHaveServed = state.CreatedIn <= past.Last && state.UpFrom != Epoch.None;
            if (mayHaveServed)
            {
                yield return member;
            }
        }
    }

    private IEnumerable<PeerId> ListAllPossibleCopies()
    {
        for (int osd = 0; osd < pg.Map.Osds.Length; osd++)
        {
            for (int shard = 0; shard < pg.Pool.Size; shard++)
            {
                yield return new PeerId(new OsdId(osd), new ShardId(shard));
            }
        }
    }

    private IEnumerable<MissingItem> ListMissingOnPeer(PeerId copy)
    {
        if (!pg.Peers.TryGet(copy, out Peer? peer) || peer.Missing is null)
        {
            return [];
        }

        return peer.Missing.Items;
    }
}
