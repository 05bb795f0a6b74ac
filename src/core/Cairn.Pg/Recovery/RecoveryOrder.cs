using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Gates;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Which object is recovered next: one that a client waits for at once, whatever else is under way or reserved; else the oldest change
/// first, the primary's own copy before the replicas'.
/// </summary>
/// <remarks>Source: Ceph, <c>PrimaryLogPG::start_recovery_ops</c> and <c>maybe_kick_recovery</c>.</remarks>
internal sealed class RecoveryOrder(
    PgContext pg, ObjectGates gates, Replication replication, ObjectSources sources, ObjectRecoveries recoveries)
{
    private readonly SortedSet<ObjectId> _urgent = [];

    public bool HasCandidates => Candidates().Any();

    public void EndInterval() => _urgent.Clear();

    /// <summary>Recovers the object ahead of all others, because a client is waiting for it.</summary>
    public void Need(ObjectId id)
    {
        bool isNew = _urgent.Add(id);
        if (!recoveries.IsActive(id))
        {
            TryRecover(id);
        }
        else if (isNew)
        {
            recoveries.Hurry(id);
        }
    }

    /// <summary>Called when the object has no uncommitted writes left, so that it can be copied.</summary>
    public void OnQuiet(ObjectId id)
    {
        if (_urgent.Contains(id))
        {
            TryRecover(id);
        }
    }

    /// <summary>Marks the unreadable local copy as missing, if another copy can replace it.</summary>
    /// <returns>Whether another copy may have the object.</returns>
    public bool TryReplaceOwnCopy(ObjectId id)
    {
        if (!pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat) || !sources.MayBeElsewhere(id, stat.Version))
        {
            return false;
        }

        LoseOwnCopy(id);
        return true;
    }

    /// <summary>
    /// The copy here is unreadable, and others need it: it counts as missing from now on, and as unfound if nobody else has it.
    /// </summary>
    public void LoseOwnCopy(ObjectId id)
    {
        if (gates.IsQuiet(id) && !pg.Missing.Contains(id) && pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat))
        {
            sources.Miss(id, stat.Version);
            pg.IsClean = false;
            pg.StatsChanged();
            sources.Discover();
        }

        Need(id);
        pg.Reconsider();
    }

    public void RecoverUrgent()
    {
        foreach (ObjectId id in _urgent.ToArray())
        {
            TryRecover(id);
        }
    }

    /// <summary>Starts as many recoveries as may run at once.</summary>
    public void RecoverMore()
    {
        foreach (ObjectId id in Candidates().Take(2 * pg.Options.RecoveryMaxActive).ToArray())
        {
            if (recoveries.Count >= pg.Options.RecoveryMaxActive)
            {
                return;
            }

            TryRecover(id);
        }
    }

    /// <summary>Objects that can be recovered now, to copies that have room.</summary>
    private IEnumerable<ObjectId> Candidates()
    {
        foreach (ObjectId id in pg.Room == StoreRoom.Full ? [] : pg.Missing.InLogOrder)
        {
            if (pg.Missing.TryGet(id, out MissingItem item) && !recoveries.IsActive(id) && sources.Find(id, item.Need) is not null)
            {
                yield return id;
            }
        }

        foreach (OsdId osd in pg.Replicas.Where(o => !replication.IsFull(o)))
        {
            foreach (ObjectId id in pg.Peers[osd].Missing?.InLogOrder ?? [])
            {
                if (!pg.Missing.Contains(id) && !recoveries.IsActive(id))
                {
                    yield return id;
                }
            }
        }
    }

    /// <returns>Whether the object is now being recovered.</returns>
    private bool TryRecover(ObjectId id)
    {
        if (recoveries.IsActive(id))
        {
            return true;
        }

        if (pg.Missing.TryGet(id, out MissingItem item))
        {
            if (sources.Find(id, item.Need) is not { } source)
            {
                return false;
            }

            recoveries.StartPull(item, source, _urgent.Contains(id), done => OnPulled(item, source, done));
            return true;
        }

        // Urgent objects also go to full copies: a client may need the object to be whole in order to remove it.
        var targets = new SortedSet<OsdId>(
            pg.Replicas.Where(o => pg.Peers[o].Missing!.Contains(id) && (_urgent.Contains(id) || !replication.IsFull(o))));
        if (targets.Count == 0 || !pg.Catalog.TryStat(pg.Id, id, out _))
        {
            return false;
        }

        // A delta only serves the targets that have its base version. Targets with another version are served afterwards.
        Eversion since = VersionAt(targets.Min, id);
        targets.RemoveWhere(o => VersionAt(o, id) != since);
        if (recoveries.TryStartPast(id, since, targets, has => OnPastPushed(id, targets, has)))
        {
            ReviseHave(id, targets, Eversion.Zero); // They have no usable version until the transfer ends.
        }
        else
        {
            recoveries.StartPush(id, since, targets, done => OnPushed(id, targets, done));
        }

        return true;
    }

    /// <summary>The version that a copy has of a missing object, or zero if the whole object must be sent.</summary>
    private Eversion VersionAt(OsdId osd, ObjectId id)
    {
        Peer copy = pg.Peers[osd];
        return copy.Knows >= PgProtocol.Changes && copy.Missing!.TryGet(id, out MissingItem item) ? item.Have : Eversion.Zero;
    }

    private void OnPulled(MissingItem item, OsdId source, bool done)
    {
        ObjectId id = item.Object;
        if (!done)
        {
            sources.NoteLacks(source, id, item.Need);
            Need(id);
        }
        else
        {
            gates.OnFree(id);
            if (_urgent.Contains(id) && !TryRecover(id))
            {
                _urgent.Remove(id);
            }
        }

        pg.Reconsider();
    }

    /// <summary>Called when the targets have got the older states, and still need the rest.</summary>
    private void OnPastPushed(ObjectId id, SortedSet<OsdId> targets, Eversion has)
    {
        ReviseHave(id, targets, has);
        if (!TryRecover(id))
        {
            _urgent.Remove(id);
            gates.OnFree(id);
        }

        pg.Reconsider();
    }

    private void ReviseHave(ObjectId id, SortedSet<OsdId> targets, Eversion has)
    {
        foreach (OsdId osd in targets)
        {
            pg.Peers[osd].Missing!.ReviseHave(id, has);
        }
    }

    private void OnPushed(ObjectId id, SortedSet<OsdId> targets, bool done)
    {
        if (!done)
        {
            LoseOwnCopy(id);
            return;
        }

        foreach (OsdId osd in targets)
        {
            pg.Peers[osd].Missing!.Remove(id);
        }

        if (!_urgent.Contains(id) || !TryRecover(id))
        {
            _urgent.Remove(id);
            gates.OnFree(id);
        }

        pg.Reconsider();
    }
}
