using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Snapshots;

/// <summary>Takes a snapshot that is consistent across all clients. <see cref="PauseOp"/> explains how.</summary>
/// <remarks>
/// If a PG did not stay paused until the snapshot was created, the snapshot may be inconsistent. It is then removed and
/// taken again.
/// </remarks>
internal sealed class SnapshotCoordinator(
    IMonitorCommandClient monitors,
    OsdObjecter objecter,
    IReadOnlyList<PoolContext> namespaces
)
{
    private const int MaxAttempts = 8;

    /// <summary>
    /// The maximum time that paused PGs wait for the others to pause, because their clients are blocked in the
    /// meantime.
    /// </summary>
    private static readonly TimeSpan MaxPauseWait = TimeSpan.FromMilliseconds(PauseOp.TimeoutMs / 4);

    private readonly NamespaceId[] _ids = [.. namespaces.Select(static n => new NamespaceId(n.PoolId, n.Namespace))];

    /// <summary>Replaces the commands that create and remove the snapshot.</summary>
    public (
        Func<CancellationToken, Task<long>> Create,
        Func<long, CancellationToken, Task> Discard
    )? Commands { get; init; }

    public async Task<Snapshot> CreateSnapshotAsync(CancellationToken cancellationToken)
    {
        for (int attempt = 0; attempt < MaxAttempts; attempt++)
        {
            OsdMap before = objecter.Map!;
            (ulong id, bool isConsistent) =
                attempt > 0 || SnapshotBarrier.NeedsPause(before, _ids)
                    ? await CreateWithPgsPausedAsync(before, cancellationToken).NoContext()
                    : (
                        await SubmitCreateCommandAsync(cancellationToken).NoContext(),
                        SnapshotBarrier.WasSafeWithoutPause(objecter.Map!, _ids, before.Epoch)
                    );
            if (isConsistent)
            {
                return GetSnapshot(id);
            }

            await RemoveSnapshotAsync(id, cancellationToken).NoContext();
        }

        throw new CairnException(
            CairnStatus.TimedOut,
            $"cannot create the snapshot: timed out waiting for PGs or monitors after {MaxAttempts} attempts; "
                + "run 'cairn health' for details"
        );
    }

    /// <returns>The snapshot number, or 0 if none was created, and whether every PG stayed paused throughout.</returns>
    private async Task<(ulong Id, bool IsComplete)> CreateWithPgsPausedAsync(
        OsdMap before,
        CancellationToken cancellationToken
    )
    {
        TaskCompletionSource finished = new(TaskCreationOptions.RunContinuationsAsynchronously);
        List<Task> paused = [];
        List<Task<bool>> resumed = [];
        foreach (IGrouping<long, PoolContext> group in namespaces.GroupBy(static n => n.PoolId))
        {
            PoolHandle pool = group.First().Handle;
            string[] names = [.. group.Select(static n => n.Namespace)];
            foreach (PgId pg in TakeoverProtocol.GetBarrierPgs(before, pool.Id))
            {
                Task<Eversion> pause = SubmitToPgAsync(pool, pg, new PauseOp(names), cancellationToken);
                paused.Add(pause);
                resumed.Add(ResumePgAsync(pool, pg, names, pause, finished.Task));
            }
        }

        ulong id = 0;
        try
        {
            Task all = Task.WhenAll(paused);
            await all.WaitAsync(MaxPauseWait, objecter.Time, cancellationToken)
                .NoContext(ConfigureAwaitOptions.SuppressThrowing);
            id = all.IsCompletedSuccessfully ? await SubmitCreateCommandAsync(cancellationToken).NoContext() : 0;
        }
        finally
        {
            finished.SetResult();
        }

        try
        {
            // This waits for any PG that is not serving, while the others resume.
            bool[] stayedPaused = await Task.WhenAll(resumed).WaitAsync(cancellationToken).NoContext();
            return (
                id,
                id != 0
                    && stayedPaused.All(static s => s)
                    && _ids.All(n => GetPgCount(objecter.Map!, n) == GetPgCount(before, n))
            );
        }
        catch (CairnException)
        {
            await RemoveSnapshotAsync(id, cancellationToken).NoContext();
            throw;
        }
    }

    /// <returns>False if the pause had already ended.</returns>
    private async Task<bool> ResumePgAsync(
        PoolHandle pool,
        PgId pg,
        string[] names,
        Task<Eversion> pause,
        Task finished
    )
    {
        Eversion pauseVersion = await pause.NoContext();
        await finished.NoContext();
        try
        {
            // The request carries the snapshot's epoch, so that the PG has that map before any client continues. It is
            // sent even if the caller has canceled, because other clients are waiting.
            await SubmitToPgAsync(pool, pg, new ResumeOp(names, pauseVersion), CancellationToken.None).NoContext();
            return true;
        }
        catch (ObjectNotFoundException)
        {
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

    private async Task<ulong> SubmitCreateCommandAsync(CancellationToken cancellationToken)
    {
        if (Commands is { } own)
        {
            return (ulong)await own.Create(cancellationToken).NoContext();
        }

        Command create = new()
        {
            SnapshotCreate = new SnapshotCreate { Namespaces = { namespaces.Select(static n => n.WireName) } },
        };
        return (await monitors.SubmitCommandAsync(create, cancellationToken).NoContext()).Snapshot;
    }

    private async Task RemoveSnapshotAsync(ulong id, CancellationToken cancellationToken)
    {
        if (Commands is { } own && id != 0)
        {
            await own.Discard((long)id, cancellationToken).NoContext();
            return;
        }

        foreach (PoolContext context in id == 0 ? [] : namespaces)
        {
            Command remove = new()
            {
                SnapshotRemove = new SnapshotRemove { Namespace = context.WireName, Snapshots = { id } },
            };
            await monitors.SubmitCommandAsync(remove, cancellationToken).NoContext();
        }
    }

    private Snapshot GetSnapshot(ulong id) =>
        objecter.Map!.GetSnapshots(_ids[0].Pool, _ids[0].Name).All.FirstOrDefault(s => s.Id == id) is { Id: > 0 } found
            ? found
            : throw new SnapshotNotFoundException($"snapshot {id} was created, but has already been removed");

    private static uint? GetPgCount(OsdMap map, NamespaceId id) => map.Pools.GetValueOrDefault(id.Pool)?.PgNum;
}
