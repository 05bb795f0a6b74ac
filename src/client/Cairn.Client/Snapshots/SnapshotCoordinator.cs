using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Snapshots;

/// <summary>
/// Takes a snapshot that is consistent across all clients. It pauses every PG, has the monitors create the snapshot,
/// and resumes every PG. <see cref="PauseOp"/> explains why that works.
/// </summary>
/// <remarks>
/// The first attempt skips the pause if only one process can write the namespaces (see <see cref="SnapshotBarrier"/>).
/// If the writers changed during such an attempt, or if a PG did not stay paused until the snapshot was created, the
/// snapshot may be inconsistent. It is then removed and taken again. If this client dies, the pauses expire.
/// </remarks>
internal sealed class SnapshotCoordinator(
    IMonitorCommandClient monitors,
    OsdObjecter objecter,
    IReadOnlyList<PoolContext> namespaces
)
{
    private const int MaxAttempts = 8;

    /// <summary>The snapshot number of an attempt that did not create a snapshot.</summary>
    private const ulong NoSnapshot = 0;

    /// <summary>
    /// The maximum time that paused PGs wait for the others to pause, because their clients are blocked in the
    /// meantime.
    /// </summary>
    private static readonly TimeSpan MaxPauseWait = TimeSpan.FromMilliseconds(PauseOp.TimeoutMs / 4);

    private readonly NamespaceId[] _ids = [.. namespaces.Select(static n => new NamespaceId(n.PoolId, n.Namespace))];

    /// <summary>The commands that create and remove the snapshot, or null to use the standard ones.</summary>
    public CustomSnapshotCommands? Commands { get; init; }

    /// <summary>
    /// Takes a snapshot that is consistent across all clients. One that turns out to be inconsistent is removed and
    /// taken again.
    /// </summary>
    public async Task<Snapshot> CreateSnapshotAsync(CancellationToken cancellationToken)
    {
        for (int attempt = 0; attempt < MaxAttempts; attempt++)
        {
            OsdMap startMap = objecter.Map!;
            ulong id;
            bool isConsistent;

            // Clients learn of a snapshot at different times, so the placement groups (PGs) are paused while it is
            // taken. That is unnecessary if only one process can write the namespaces, but a retry always pauses.
            bool needsPause = attempt > 0 || SnapshotBarrier.NeedsPause(startMap, _ids);
            if (needsPause)
            {
                (id, isConsistent) = await CreateWithPgsPausedAsync(startMap, cancellationToken).NoContext();
            }
            else
            {
                id = await SubmitCreateCommandAsync(cancellationToken).NoContext();

                // The snapshot is consistent unless the writers have changed since the attempt began.
                isConsistent = SnapshotBarrier.WasSafeWithoutPause(objecter.Map!, _ids, startMap.Epoch);
            }

            if (isConsistent)
            {
                return GetSnapshot(id);
            }

            // If the PGs did not pause in time, the ID has the value NoSnapshot.
            await RemoveSnapshotIfCreatedAsync(id, cancellationToken).NoContext();
        }

        throw new CairnException(
            CairnStatus.TimedOut,
            $"cannot create the snapshot: timed out waiting for PGs or monitors after {MaxAttempts} attempts; "
                + "run 'cairn health' for details"
        );
    }

    /// <summary>
    /// Pauses every placement group (PG), creates the snapshot if all have paused in time, and resumes them. A pause
    /// can expire, so the snapshot is consistent only if each PG reports on resuming that it has stayed paused.
    /// </summary>
    /// <returns>The snapshot number or <see cref="NoSnapshot"/>, and whether the snapshot is consistent.</returns>
    private async Task<(ulong Id, bool IsConsistent)> CreateWithPgsPausedAsync(
        OsdMap startMap,
        CancellationToken cancellationToken
    )
    {
        PgPauses pauses = StartPausing(startMap, cancellationToken);

        ulong id = NoSnapshot;
        try
        {
            Task allPaused = pauses.WhenAllPaused();
            await WaitBrieflyWithoutThrowing(allPaused, cancellationToken);
            if (allPaused.IsCompletedSuccessfully)
            {
                id = await SubmitCreateCommandAsync(cancellationToken).NoContext();
            }
        }
        finally
        {
            pauses.StartResuming();
        }

        try
        {
            bool[] stayedPaused = await pauses.WhenAllResumed().WaitAsync(cancellationToken).NoContext();

            // A PG that a split has created since startMap was never paused, so the PG counts are compared too.
            bool isConsistent = id != NoSnapshot && WereAllPgsPaused(stayedPaused, startMap);
            return (id, isConsistent);
        }
        catch (CairnException)
        {
            // A PG has failed to pause or to resume. The caller gets no ID, so the doubtful snapshot is removed here.
            await RemoveSnapshotIfCreatedAsync(id, cancellationToken).NoContext();
            throw;
        }
    }

    /// <summary>Waits until a task has ended, <see cref="MaxPauseWait"/> has passed, or the caller cancels.</summary>
    private ConfiguredTaskAwaitable WaitBrieflyWithoutThrowing(Task task, CancellationToken cancellationToken)
    {
        Task endedOrTimedOut = task.WaitAsync(MaxPauseWait, objecter.Time, cancellationToken);
        return endedOrTimedOut.NoContext(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Returns whether every PG stayed paused. A PG that a split has since created never was.</summary>
    private bool WereAllPgsPaused(bool[] stayedPaused, OsdMap startMap) =>
        stayedPaused.All(static stayed => stayed) && ArePgCountsUnchanged(startMap);

    /// <summary>
    /// Asks every placement group (PG) to pause, and arranges for each to resume after
    /// <see cref="PgPauses.StartResuming"/>. They resume independently, so one that is not serving delays no other.
    /// </summary>
    private PgPauses StartPausing(OsdMap startMap, CancellationToken cancellationToken)
    {
        PgPauses pauses = new();
        foreach (IGrouping<long, PoolContext> namespacesOfPool in namespaces.GroupBy(static n => n.PoolId))
        {
            PoolHandle pool = namespacesOfPool.First().Handle;
            string[] namespaceNames = [.. namespacesOfPool.Select(static n => n.Namespace)];
            foreach (PgId pg in TakeoverProtocol.GetBarrierPgs(startMap, pool.Id))
            {
                Task<Eversion> pause = SubmitToPgAsync(pool, pg, new PauseOp(namespaceNames), cancellationToken);
                Task<bool> resume = ResumePgAsync(pool, pg, namespaceNames, pause, pauses.MayResume);
                pauses.Add(pause, resume);
            }
        }

        return pauses;
    }

    /// <summary>Resumes a PG once it has paused and <paramref name="mayResume"/> has completed.</summary>
    /// <param name="names">The paused namespaces.</param>
    /// <param name="pause">Returns the version that identifies the pause.</param>
    /// <returns>False if the pause had already ended.</returns>
    private async Task<bool> ResumePgAsync(
        PoolHandle pool,
        PgId pg,
        string[] names,
        Task<Eversion> pause,
        Task mayResume
    )
    {
        Eversion pauseVersion = await pause.NoContext();
        await mayResume.NoContext();
        try
        {
            // Every request carries this client's map epoch, which by now includes the snapshot, so the PG has that map
            // before any client continues. It is sent even if the caller has canceled, because others are waiting.
            await SubmitToPgAsync(pool, pg, new ResumeOp(names, pauseVersion), CancellationToken.None).NoContext();
            return true;
        }
        catch (ObjectNotFoundException)
        {
            // The PG replies "not found" if it no longer has this pause, for example because the pause has expired.
            return false;
        }
    }

    private async Task<Eversion> SubmitToPgAsync(
        PoolHandle pool,
        PgId pg,
        ObjectOp step,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await objecter
            .SubmitAsync(pool, pg, [step], static op => $"snapshot operation on pg {op.FixedPg}", cancellationToken)
            .NoContext();
        return response.Reply.Version;
    }

    /// <summary>Has the monitors create the snapshot, and returns its number.</summary>
    private async Task<ulong> SubmitCreateCommandAsync(CancellationToken cancellationToken)
    {
        if (Commands is not null)
        {
            return (ulong)await Commands.Create(cancellationToken).NoContext();
        }

        SnapshotCreate create = new() { Namespaces = { namespaces.Select(static n => n.WireName) } };
        Command command = new() { SnapshotCreate = create };
        CommandResult result = await monitors.SubmitCommandAsync(command, cancellationToken).NoContext();
        return result.Snapshot;
    }

    /// <summary>Removes the snapshot of a failed attempt from every namespace, if the attempt created one.</summary>
    private async Task RemoveSnapshotIfCreatedAsync(ulong id, CancellationToken cancellationToken)
    {
        if (id == NoSnapshot)
        {
            return;
        }

        if (Commands is not null)
        {
            await Commands.Discard((long)id, cancellationToken).NoContext();
            return;
        }

        foreach (PoolContext context in namespaces)
        {
            SnapshotRemove remove = new() { Namespace = context.WireName, Snapshots = { id } };
            await monitors.SubmitCommandAsync(new Command { SnapshotRemove = remove }, cancellationToken).NoContext();
        }
    }

    /// <summary>Looks up the new snapshot in the latest map. Its number is the same in all namespaces.</summary>
    private Snapshot GetSnapshot(ulong id)
    {
        NamespaceId first = _ids[0];
        Snapshot snapshot = objecter.Map!.GetSnapshots(first.Pool, first.Name).All.FirstOrDefault(s => s.Id == id);
        if (snapshot.Id == NoSnapshot)
        {
            throw new SnapshotNotFoundException($"snapshot {id} was created, but has already been removed");
        }

        return snapshot;
    }

    /// <summary>Whether the pools still have as many PGs as in the map that determined which PGs to pause.</summary>
    private bool ArePgCountsUnchanged(OsdMap startMap) =>
        _ids.All(id => GetPgCount(objecter.Map!, id) == GetPgCount(startMap, id));

    private static uint? GetPgCount(OsdMap map, NamespaceId id) => map.Pools.GetValueOrDefault(id.Pool)?.PgNum;

    /// <summary>The requests of one attempt that pause and resume each PG.</summary>
    private sealed class PgPauses
    {
        private readonly TaskCompletionSource _mayResume = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly List<Task> _pauses = [];
        private readonly List<Task<bool>> _resumes = [];

        /// <summary>Completes after <see cref="StartResuming"/>.</summary>
        public Task MayResume => _mayResume.Task;

        public void Add(Task pause, Task<bool> resume)
        {
            _pauses.Add(pause);
            _resumes.Add(resume);
        }

        public Task WhenAllPaused() => Task.WhenAll(_pauses);

        public void StartResuming() => _mayResume.SetResult();

        /// <returns>For each PG, whether it has stayed paused until it was resumed.</returns>
        public Task<bool[]> WhenAllResumed() => Task.WhenAll(_resumes);
    }
}
