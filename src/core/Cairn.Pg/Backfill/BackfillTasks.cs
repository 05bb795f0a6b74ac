using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Gates;
using Cairn.Pg.Recovery;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Backfill;

/// <summary>The backfills of this interval. One that was paused continues where it stopped.</summary>
/// <param name="mayGoOn">It is false while backfill is paused. Nothing new is started then.</param>
internal sealed class BackfillTasks(
    PgContext pg, ObjectGates gates, Replication replication, ObjectRecoveries recoveries, RecoveryOrder order, Func<bool> mayGoOn)
{
    private readonly List<BackfillTask> _tasks = [];

    public int Count => _tasks.Count;

    public bool MayGoOn => mayGoOn();

    public long ObjectsDone => _tasks.Sum(static t => t.ObjectsDone);

    /// <summary>Whether some backfill target is still incomplete.</summary>
    public bool AreNeeded => Unfilled.Any();

    public IEnumerable<OsdId> Unfilled => pg.BackfillTargets.Where(o => pg.Peers[o].Info.IsIncomplete);

    public void EndInterval() => _tasks.Clear();

    public void Start() => _tasks.AddRange(Unfilled.Where(o => Find(o) is null)
        .Select(o => new BackfillTask(pg, gates, replication, recoveries, order, this, pg.Peers[o])));

    public BackfillTask? Find(OsdId osd) => _tasks.Find(t => t.Osd == osd);

    public void Step()
    {
        foreach (BackfillTask task in _tasks.ToArray())
        {
            task.Step();
        }
    }

    public void Pause()
    {
        foreach (BackfillTask task in _tasks.ToArray())
        {
            task.Pause();
        }
    }

    public bool AreBusyWith(ObjectId id)
    {
        foreach (BackfillTask task in _tasks)
        {
            if (task.IsBusyWith(id))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Called when the object has no uncommitted writes left. Work that was waiting to copy it continues.</summary>
    public void OnQuiet(ObjectId id)
    {
        recoveries.OnQuiet(id);
        order.OnQuiet(id);
        foreach (BackfillTask task in _tasks)
        {
            task.OnQuiet(id);
        }
    }

    public void OnTick()
    {
        foreach (BackfillTask task in _tasks.ToArray())
        {
            task.OnTick();
        }
    }
}
