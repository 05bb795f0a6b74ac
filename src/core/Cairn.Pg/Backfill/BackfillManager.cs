using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Locking;
using Cairn.Pg.Recovery;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Backfill;

/// <summary>Manages the backfills of the current interval. A paused backfill resumes where it stopped.</summary>
/// <param name="canContinue">Returns false while backfill is paused, in which case no new work is started.</param>
internal sealed class BackfillManager(
    PgContext pg,
    ObjectLockTable locks,
    WriteReplicator writeReplicator,
    RecoveryManager recoveryManager,
    RecoveryScheduler scheduler,
    Func<bool> canContinue
)
{
    private readonly List<BackfillTask> _tasks = [];

    public int Count => _tasks.Count;

    public bool CanContinue => canContinue();

    public long BackfilledCount => _tasks.Sum(static t => t.BackfilledCount);

    /// <summary>Whether any backfill target is still incomplete.</summary>
    public bool IsNeeded => IncompleteTargets.Any();

    public IEnumerable<PeerId> IncompleteTargets => pg.BackfillTargets.Where(o => pg.Peers[o].Info.IsIncomplete);

    public void EndInterval() => _tasks.Clear();

    /// <summary>Creates a task for each incomplete target that has none yet.</summary>
    public void Start()
    {
        foreach (PeerId osd in IncompleteTargets)
        {
            if (FindTask(osd) is null)
            {
                var task = new BackfillTask(
                    pg,
                    locks,
                    writeReplicator,
                    recoveryManager,
                    scheduler,
                    this,
                    pg.Peers[osd]
                );
                _tasks.Add(task);
            }
        }
    }

    public BackfillTask? FindTask(PeerId osd) => _tasks.Find(t => t.Osd == osd);

    public void Advance()
    {
        foreach (BackfillTask task in _tasks.ToArray())
        {
            task.Advance();
        }
    }

    public void Pause()
    {
        foreach (BackfillTask task in _tasks.ToArray())
        {
            task.Pause();
        }
    }

    /// <summary>Whether writes to the object must wait for the backfill of any target.</summary>
    public bool IsBackfilling(ObjectId id)
    {
        foreach (BackfillTask task in _tasks)
        {
            if (task.IsBackfilling(id))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Called when the object has no more uncommitted writes. Resumes work that was waiting to push it.
    /// </summary>
    public void OnObjectQuiesced(ObjectId id)
    {
        recoveryManager.OnQuiesced(id);
        scheduler.OnQuiesced(id);
        foreach (BackfillTask task in _tasks)
        {
            task.OnQuiesced(id);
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
