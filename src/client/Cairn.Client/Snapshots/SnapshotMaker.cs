using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Snapshots;

/// <summary>Takes a snapshot that is consistent across all clients. <see cref="PauseOp"/> explains how.</summary>
/// <remarks>A snapshot that may be torn, because a PG did not stay paused until it was made, is removed and made again.</remarks>
internal sealed class SnapshotMaker(IMonitorCommands monitors, OsdObjecter objecter, IReadOnlyList<NamespaceId> namespaces)
{
    private const int AttemptsMax = 8;

    /// <summary>Paused PGs wait at most this long for the others to pause, because their clients are blocked meanwhile.</summary>
    private static readonly TimeSpan s_gatherMax = TimeSpan.FromMilliseconds(PauseOp.LongestMs / 4);

    public async Task<Snapshot> MakeAsync(CancellationToken cancellationToken)
    {
        for (int attempt = 0; attempt < AttemptsMax; attempt++)
        {
            OsdMap before = objecter.Map!;
            (ulong id, bool isWhole) = attempt > 0 || SnapshotCut.NeedsPause(before, namespaces)
                ? await MakePausedAsync(before, cancellationToken).ConfigureAwait(false)
                : (await CreateAsync(cancellationToken).ConfigureAwait(false),
                    SnapshotCut.NeededNoPause(objecter.Map!, namespaces, before.Epoch));
            if (isWhole)
            {
                return Find(id);
            }

            await RemoveAsync(id, cancellationToken).ConfigureAwait(false);
        }

        throw new CairnException(
            CairnStatus.TimedOut,
            $"no snapshot was made: in {AttemptsMax} attempts the PGs and the monitors were not all ready at one instant; "
            + "see 'cairn health'");
    }

    /// <returns>The snapshot's number, or 0 if none was made, and whether every PG was paused throughout.</returns>
    private async Task<(ulong Id, bool IsWhole)> MakePausedAsync(OsdMap before, CancellationToken cancellationToken)
    {
        TaskCompletionSource over = new(TaskCreationOptions.RunContinuationsAsynchronously);
        List<Task> paused = [];
        List<Task<bool>> resumed = [];
        foreach (IGrouping<long, string> pool in namespaces.GroupBy(static n => n.Pool, static n => n.Name))
        {
            string[] names = [.. pool];
            foreach (PgId pg in TakeOver.PgsToAnswer(before, pool.Key))
            {
                Task<Eversion> pause = AskAsync(pg, new PauseOp(names), cancellationToken);
                paused.Add(pause);
                resumed.Add(ResumeAsync(pg, names, pause, over.Task));
            }
        }

        ulong id = 0;
        try
        {
            Task all = Task.WhenAll(paused);
            await all.WaitAsync(s_gatherMax, objecter.Time, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            id = all.IsCompletedSuccessfully ? await CreateAsync(cancellationToken).ConfigureAwait(false) : 0;
        }
        finally
        {
            over.SetResult();
        }

        try
        {
            // This waits for a PG that does not serve, while the others go on.
            bool[] stood = await Task.WhenAll(resumed).WaitAsync(cancellationToken).ConfigureAwait(false);
            return (id, id != 0 && stood.All(static s => s) && namespaces.All(n => PgCount(objecter.Map!, n) == PgCount(before, n)));
        }
        catch (CairnException)
        {
            await RemoveAsync(id, cancellationToken).ConfigureAwait(false);
            throw;
        }
    }

    /// <returns>False: the pause had ended before.</returns>
    private async Task<bool> ResumeAsync(PgId pg, string[] names, Task<Eversion> pause, Task over)
    {
        Eversion name = await pause.ConfigureAwait(false);
        await over.ConfigureAwait(false);
        try
        {
            // The request carries the epoch of the snapshot, so that the PG has that map before anybody goes on.
            // It is sent even if the caller has given up, since others are waiting.
            await AskAsync(pg, new ResumeOp(names, name), CancellationToken.None).ConfigureAwait(false);
            return true;
        }
        catch (ObjectNotFoundException)
        {
            return false;
        }
    }

    private async Task<Eversion> AskAsync(PgId pg, ObjectOp step, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await objecter.SubmitAsync(
            pg, [step], static op => $"a snapshot in PG {op.FixedPg}", cancellationToken).ConfigureAwait(false);
        return answer.Reply.Version;
    }

    private async Task<ulong> CreateAsync(CancellationToken cancellationToken)
    {
        Command create = new() { SnapshotCreate = new SnapshotCreate { Namespaces = { namespaces.Select(OnWire) } } };
        return (await monitors.CommandAsync(create, cancellationToken).ConfigureAwait(false)).Snapshot;
    }

    private async Task RemoveAsync(ulong id, CancellationToken cancellationToken)
    {
        foreach (NamespaceId of in id == 0 ? [] : namespaces)
        {
            Command remove = new() { SnapshotRemove = new SnapshotRemove { Namespace = OnWire(of), Snapshots = { id } } };
            await monitors.CommandAsync(remove, cancellationToken).ConfigureAwait(false);
        }
    }

    private Snapshot Find(ulong id) =>
        objecter.Map!.SnapshotsOf(namespaces[0].Pool, namespaces[0].Name).All.FirstOrDefault(s => s.Id == id) is { Id: > 0 } found
            ? found
            : throw new SnapshotNotFoundException($"snapshot {id} was made, and somebody has removed it by now");

    private static uint? PgCount(OsdMap map, NamespaceId id) => map.Pools.GetValueOrDefault(id.Pool)?.PgNum;

    private static NamespaceName OnWire(NamespaceId id) => new() { Pool = id.Pool, Namespace = id.Name };
}
