using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Stats;
using Cairn.Objects;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Destroys more disks than a random PG tolerates, which may cost other PGs their data too. An administrator replaces
/// the disks, accepts every loss that PGs report, gives up unfound objects, and acknowledges the losses. Requests to
/// these PGs are blocked in the meantime. The next loss follows only after the cluster is clean again.
/// </summary>
/// <remarks>
/// <para>
/// The cluster needs <see cref="ClusterOptions.ReportsPgStats"/>, and no other fault may stop or start OSDs. The checkers
/// that require every acknowledged write do not apply, as in a disaster.
/// </para>
/// <para>
/// A PG can lose its latest writes only if it stays active while one complete copy is stopped. That is the case for two
/// replicas with a <c>min_size</c> of 1, and for 2+2 shards with a <c>min_size</c> of 2.
/// </para>
/// </remarks>
/// <param name="meanGapUs">The mean time from a clean cluster to the next failure.</param>
public sealed class PermanentLossFault(long meanGapUs) : IFault
{
    private const long PollIntervalUs = 100_000;
    private const long StepTimeoutUs = 120_000_000;
    private const long OutdatedMinUs = 1_000_000;

    /// <summary>The longest time that the administrator takes for a step.</summary>
    private const long ReactionMaxUs = 1_500_000;

    private const string NoRecover = "norecover";

    private SimCluster _simCluster = null!;
    private SeededRandom _random = null!;
    private SimPgAdmin _pgs = null!;
    private ClientProcess _administrator = null!;

    /// <summary>Reports that the first OSD is about to fail. No earlier write can be rolled back by this loss.</summary>
    public event Action? Began;

    /// <summary>
    /// Reports new records when the monitors have committed them, before any OSD or client has the map. One failure can
    /// lead to several such commands.
    /// </summary>
    public event Action<IReadOnlyList<LossRecord>>? Accepted;

    /// <summary>Reports that the monitors have committed the acknowledgment of all losses so far.</summary>
    public event Action? Acknowledged;

    public IReadOnlyList<LossCause> Causes { get; init; } = Enum.GetValues<LossCause>();

    /// <summary>The longest time for which the other copies accept writes while one is stopped.</summary>
    public long OutdatedMaxUs { get; init; } = 6_000_000;

    /// <summary>
    /// Runs in the administrator's process when all PGs serve requests again, and is awaited before the losses are
    /// acknowledged. They are in the monitors' map, as <see cref="LossTable.Unacknowledged"/>.
    /// </summary>
    public Func<ClientProcess, Task>? Review { get; set; }

    /// <summary>Whether the last loss has been acknowledged, the cluster is clean, and no further one will follow.</summary>
    public bool IsFinished { get; private set; }

    private SimMonitor Monitor => _simCluster.Monitor;

    private OsdMap Map => Monitor.Map;

    private long NowUs => _simCluster.Events.NowUs;

    public void Start(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (!simCluster.Options.ReportsPgStats)
        {
            throw new InvalidOperationException("the monitors accept a loss only if OSDs report their PG statistics");
        }

        _simCluster = simCluster;
        _random = random;
        _pgs = new SimPgAdmin(simCluster);
        _administrator = simCluster.AddClient();
        _administrator.Start(() => RunAsync(untilUs));
    }

    /// <summary>Does nothing, because the administrator finishes dealing with a loss that has begun.</summary>
    public void Heal(SimCluster simCluster) { }

    private async Task RunAsync(long untilUs)
    {
        await _administrator.DelayAsync(_random.NextInRange(0, 2 * meanGapUs));
        while (NowUs < untilUs)
        {
            await WaitUntilAsync("the cluster is clean before a loss", IsClean);
            SimOsd[] destroyed = await DestroyDataAsync();
            await ReplaceDisksAsync(destroyed);
            await GiveUpLostDataAsync();
            await AcknowledgeAsync();
            await WaitUntilAsync("the cluster is clean after a loss", IsClean);
            await _administrator.DelayAsync(_random.NextInRange(0, 2 * meanGapUs));
        }

        IsFinished = true;
    }

    /// <returns>The OSDs whose disks have failed. All others are running.</returns>
    private async Task<SimOsd[]> DestroyDataAsync()
    {
        LossCause cause = _random.Pick(Causes);
        PgId pg = _random.Pick([.. PlacementCache.ListPgs(Map)]);
        _simCluster.Trace($"loss: {cause} in pg {pg}");
        Began?.Invoke();

        List<SimOsd> members = ListMembers(pg);
        _random.Shuffle(members);
        int osdsPerCopy = Math.Max(1, Map.Pools[pg.Pool].DataShards);
        if (cause == LossCause.NoCopyLeft)
        {
            int survivingShards = _random.NextBelow(osdsPerCopy);
            return LoseDisks(members.Skip(survivingShards));
        }

        SimOsd[] outdated = [.. members.Take(osdsPerCopy)];
        foreach (SimOsd osd in outdated)
        {
            osd.Stop();
        }

        await WaitUntilAsync("the stopped OSDs are down", () => !outdated.Any(IsUp));
        await _administrator.DelayAsync(_random.NextInRange(OutdatedMinUs, OutdatedMaxUs));
        if (cause == LossCause.InterruptedRecovery)
        {
            return await InterruptRecoveryAsync(pg, outdated);
        }

        SimOsd[] destroyed = LoseDisks(ListMembers(pg).Except(outdated));
        foreach (SimOsd osd in outdated)
        {
            osd.Start();
        }

        return destroyed;
    }

    private async Task<SimOsd[]> InterruptRecoveryAsync(PgId pg, SimOsd[] outdated)
    {
        await RequireAsync(SimCommands.SetFlag(NoRecover));
        foreach (SimOsd osd in outdated)
        {
            osd.Start();
        }

        await WaitUntilAsync("the outdated OSDs are up", () => outdated.All(IsUp));

        Epoch upIn = Map.Epoch;
        await WaitUntilAsync($"pg {pg} has peered with the outdated OSDs", () => IsActiveSince(pg, upIn));

        SimOsd[] destroyed = LoseDisks(ListMembers(pg).Except(outdated));
        await RequireAsync(SimCommands.UnsetFlags(NoRecover));
        return destroyed;
    }

    private SimOsd[] LoseDisks(IEnumerable<SimOsd> victims)
    {
        SimOsd[] destroyed = [.. victims];
        foreach (SimOsd osd in destroyed)
        {
            osd.Stop();
            osd.LoseDisk();
        }

        return destroyed;
    }

    private async Task ReplaceDisksAsync(SimOsd[] destroyed)
    {
        await WaitUntilAsync("the OSDs without a disk are down", () => !destroyed.Any(IsUp));
        await ReactAsync();
        foreach (SimOsd osd in destroyed)
        {
            await RequireAsync(SimCommands.DestroyOsd(osd.Id));
            await RequireAsync(SimCommands.CreateOsd(osd.Id.Value, osd.DisksLost));
            osd.Generation = Map.GetNextCertGeneration(osd.Id.ToString());
            osd.Start();
        }

        await WaitUntilAsync("all OSDs are up", () => _simCluster.Osds.All(IsUp));
    }

    /// <summary>Gives up whatever PGs lack, until all of them serve every object. A refused command is repeated.</summary>
    private async Task GiveUpLostDataAsync()
    {
        Epoch upIn = Map.Epoch;
        long deadlineUs = NowUs + StepTimeoutUs;

        // Objects become unfound one by one as their pulls are refused, so only a clean PG is known to have none.
        while (
            !IsClean()
            || !PlacementCache.ListPgs(Map).All(pg => IsActiveSince(pg, upIn) && _pgs.ListUnfound(pg).Length == 0)
        )
        {
            ThrowIfLate("all PGs serve their objects", deadlineUs);
            await ReactAsync();
            await AcceptLossesAsync();
            foreach (PgId pg in PlacementCache.ListPgs(Map))
            {
                await GiveUpUnfoundAsync(pg);
            }
        }
    }

    /// <summary>Accepts one kind of loss, for all PGs that report it or for only one of them.</summary>
    private async Task AcceptLossesAsync()
    {
        PgView[] incomplete = [.. Monitor.GetPgViews().Where(static view => view.PendingLoss != LossKind.None)];
        if (incomplete.Length == 0)
        {
            return;
        }

        PgView first = _random.Pick(incomplete);
        PgView[] alike = Array.FindAll(incomplete, view => view.PendingLoss == first.PendingLoss);
        PgView[] chosen = _random.NextBool(0.75) ? alike : [first];
        LossAccept accept = new()
        {
            Pgs = { chosen.Select(static view => $"{view.Pg}") },
            AllObjects = first.PendingLoss == LossKind.AllObjects,
            Confirm = true,
        };
        await TryRecordAsync(new Command { LossAccept = accept });
    }

    private async Task GiveUpUnfoundAsync(PgId pg)
    {
        ObjectId[] unfound = _pgs.ListUnfound(pg);
        if (unfound.Length == 0)
        {
            return;
        }

        bool deletes = Map.Pools[pg.Pool].Type == PoolType.Erasure || _random.NextBool(0.5);
        bool isRecorded = await TryRecordAsync(SimPgAdmin.CreateUnfoundRecord(pg, unfound, deletes));
        if (isRecorded)
        {
            _pgs.MarkUnfoundLost(pg, unfound.Length, deletes);
        }
    }

    /// <summary>Submits a command that records losses through the leader's safety check, and reports those.</summary>
    private Task<bool> TryRecordAsync(Command command)
    {
        Epoch lastLoss = Map.Losses.LastEpoch;
        TaskCompletionSource<bool> isRecorded = new();
        Monitor.SubmitChecked(command, result =>
        {
            _simCluster.Trace($"loss: {result.Message}");
            LossRecord[] added = [.. Map.Losses.Records.Where(record => record.Epoch > lastLoss)];
            if (added.Length > 0)
            {
                foreach (LossRecord loss in added)
                {
                    CountLoss(loss);
                }

                Accepted?.Invoke(added);
            }

            isRecorded.SetResult(result.Status == CommandStatus.Ok);
        });
        return isRecorded.Task;
    }

    private void CountLoss(LossRecord loss) =>
        _simCluster.Coverage.Count("loss", $"{loss.Kind}, {Map.Pools[loss.Pg.Pool].Type}");

    private async Task AcknowledgeAsync()
    {
        if (Review is not null)
        {
            await Review(_administrator);
        }

        LossAcknowledge acknowledge = new() { ThroughEpoch = Map.Epoch.Value };
        await RequireAsync(new Command { LossAcknowledge = acknowledge });
        _simCluster.Trace("loss: acknowledged");
        Acknowledged?.Invoke();
    }

    /// <summary>Submits a command that must succeed.</summary>
    private async Task RequireAsync(Command command)
    {
        TaskCompletionSource<ChangeResult> reply = new();
        Monitor.Submit(command, reply.SetResult);
        ChangeResult result = await reply.Task;
        if (result.Status != CommandStatus.Ok)
        {
            throw new InvalidOperationException($"the monitors have refused {command.ActionCase}: {result.Message}");
        }
    }

    private List<SimOsd> ListMembers(PgId pg)
    {
        IEnumerable<OsdId> acting = _simCluster.PlacementCache.Map(Map, pg).Acting.Where(static osd => osd.IsValid);
        return [.. acting.Select(osd => _simCluster.Osds[osd.Value])];
    }

    private bool IsUp(SimOsd osd) => Map.IsUp(osd.Id);

    private bool IsClean() => _simCluster.Osds.All(IsUp) && _simCluster.IsClean;

    /// <summary>Whether the primary of a PG has a map that is at least as new as an epoch, and is active.</summary>
    private bool IsActiveSince(PgId pg, Epoch epoch)
    {
        PgHost? primary = _pgs.FindPrimary(pg);
        return primary is not null && primary.Group.Map.Epoch >= epoch && primary.Group.Core.IsActive;
    }

    private Task ReactAsync() => _administrator.DelayAsync(_random.NextInRange(PollIntervalUs, ReactionMaxUs));

    private async Task WaitUntilAsync(string goal, Func<bool> isReached)
    {
        long deadlineUs = NowUs + StepTimeoutUs;
        while (!isReached())
        {
            ThrowIfLate(goal, deadlineUs);
            await _administrator.DelayAsync(PollIntervalUs);
        }
    }

    private void ThrowIfLate(string goal, long deadlineUs)
    {
        if (NowUs > deadlineUs)
        {
            IEnumerable<string> states = Monitor.GetPgViews().Select(static view => $"{view.Pg} {view.State}");
            throw new TimeoutException($"timed out waiting until {goal}: {string.Join("; ", states)}");
        }
    }
}
