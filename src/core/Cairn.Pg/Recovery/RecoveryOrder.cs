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

    /// <summary>A client waits for the object.</summary>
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

    /// <summary>Nothing uncommitted is at the object any more: a copy can be made.</summary>
    public void OnQuiet(ObjectId id)
    {
        if (_urgent.Contains(id))
        {
            TryRecover(id);
        }
    }

    /// <summary>The copy here is unreadable: if another can replace it, it counts as missing from now on.</summary>
    /// <returns>Whether one can, as far as is known.</returns>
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

    /// <summary>Begins as many as may be under way at a time.</summary>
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

    /// <returns>Whether the object is now on its way.</returns>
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

        // To remove it, a client may need it whole on full copies too.
        var targets = new SortedSet<OsdId>(
            pg.Replicas.Where(o => pg.Peers[o].Missing!.Contains(id) && (_urgent.Contains(id) || !replication.IsFull(o))));
        if (targets.Count == 0 || !pg.Catalog.TryStat(pg.Id, id, out _))
        {
            return false;
        }

        // What changed since a version serves those who have that one. Who has another comes next.
        Eversion since = VersionAt(targets.Min, id);
        targets.RemoveWhere(o => VersionAt(o, id) != since);
        if (recoveries.TryStartPast(id, since, targets, has => OnPastPushed(id, targets, has)))
        {
            ReviseHave(id, targets, Eversion.Zero); // Until all of it is there.
        }
        else
        {
            recoveries.StartPush(id, since, targets, done => OnPushed(id, targets, done));
        }

        return true;
    }

    /// <summary>What a copy has of an object that it lacks the newest version of; zero if all must be sent.</summary>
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

    /// <summary>The targets have an older version now, and need the rest.</summary>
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
