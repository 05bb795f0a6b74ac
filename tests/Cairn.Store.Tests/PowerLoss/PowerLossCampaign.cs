using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests.PowerLoss;

/// <summary>
/// Simulates a power loss at the points of one history, and a second one for some of the resulting stores.
/// </summary>
internal sealed class PowerLossCampaign(int seed, bool onDevice = false, bool churn = false, bool split = false)
{
    /// <summary>The distance between the cut points that are tested. The seed determines the first one.</summary>
    public static readonly int Stride = Campaign.Choose(quick: 11, full: 1);

    /// <summary>The interval, in cut points, at which the store continues and loses power a second time.</summary>
    private readonly int _secondCrashInterval = onDevice || churn ? 400 : 100;

    private readonly CrashHistory _history = new(seed, onDevice, churn, split);

    public int DistinctImages => _history.DistinctImages;

    public int RingWrites => _history.Ring.Writes;

    /// <returns>The number of cut points tested.</returns>
    public async Task<int> Run(bool honorsSyncs)
    {
        FaultStorage storage = await _history.Record(honorsSyncs);
        var simulator = new PowerLossSimulator(storage.Events);
        int cuts = 0;
        for (int at = FindFirstAcknowledged(storage.Events); at <= storage.Events.Count; at++)
        {
            bool crashesAgain = at % _secondCrashInterval == seed % _secondCrashInterval;
            if (!crashesAgain && at % Stride != seed % Stride)
            {
                continue;
            }

            int cutSeed = (seed * 100_000) + at;
            FaultStorage after = simulator.CreateImageAt(at, cutSeed);
            int found = await _history.Check(
                after.Copy(),
                simulator.Acknowledged,
                $"cut at {at} of {storage.Events.Count}"
            );
            cuts++;
            if (crashesAgain)
            {
                cuts += await ContinueAndCut(after, found, $"cut at {at} of {storage.Events.Count}", cutSeed);
                cuts += await KillThenCut(storage.Events, at, cutSeed);
            }
        }

        return cuts;
    }

    private static int FindFirstAcknowledged(IReadOnlyList<DiskEvent> events)
    {
        int at = 0;
        while (events[at] is not AcknowledgedEvent)
        {
            at++;
        }

        return at + 1;
    }

    /// <summary>Continues the history on the disk that a power loss has left, and then cuts the power again.</summary>
    private async Task<int> ContinueAndCut(FaultStorage storage, int found, string context, int cutSeed)
    {
        var simulator = new PowerLossSimulator(storage.Events, storage.Names);
        storage.Record(new AcknowledgedEvent(found));
        await _history.Run(storage, found, CrashHistory.TransactionsAfterCrash, new Random(cutSeed));
        return await CutAtEvents(storage.Events, simulator, from: 1, $"{context}, then", cutSeed);
    }

    /// <summary>Kills the process, which loses nothing, continues the history, and then cuts the power.</summary>
    private async Task<int> KillThenCut(IReadOnlyList<DiskEvent> events, int at, int cutSeed)
    {
        FaultStorage storage = FaultStorage.CreateAfterKill(events, at);
        int acknowledged = events.Take(at).OfType<AcknowledgedEvent>().Last().Count;
        int found = await _history.Check(storage.Copy(), acknowledged, $"killed at {at}");
        await _history.Run(storage, found, CrashHistory.TransactionsAfterCrash, new Random(cutSeed));
        return await CutAtEvents(
            storage.Events,
            new PowerLossSimulator(storage.Events),
            at,
            $"killed at {at}, then",
            cutSeed
        );
    }

    private async Task<int> CutAtEvents(
        IReadOnlyList<DiskEvent> events,
        PowerLossSimulator simulator,
        int from,
        string context,
        int cutSeed
    )
    {
        int cuts = 0;
        for (int at = from + (int)((uint)cutSeed % Stride); at <= events.Count; at += Stride)
        {
            FaultStorage after = simulator.CreateImageAt(at, cutSeed + at);
            await _history.Check(after, simulator.Acknowledged, $"{context} cut at {at} of {events.Count}");
            cuts++;
        }

        return cuts;
    }
}
