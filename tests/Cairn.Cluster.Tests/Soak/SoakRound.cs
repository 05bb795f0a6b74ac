using System.Globalization;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Simulation.Randomness;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>
/// Runs clients on shared objects while faults are injected, then heals everything and checks the result: all
/// operations complete and all PGs become clean within a bounded time, the history is linearizable, and all replicas
/// are identical.
/// </summary>
public sealed class SoakRound(TestCluster cluster, SeededRandom random, string prefix, Action<string> log)
{
    public const string Pool = "soak";
    public const int Mons = 3;
    public const int Osds = 4;

    private const int Clients = 4;
    private const int Outstanding = 3;

    private int _clients;

    public async Task RunAsync(TimeSpan faultsFor, TimeSpan meanGap)
    {
        var history = new SoakHistory();
        List<SoakClient> clients = [];
        for (int i = 0; i < Clients; i++)
        {
            clients.Add(await CreateClientAsync(history, Outstanding));
        }

        await new FaultPlan(cluster, random.Fork(), Mons, Osds, log).RunAsync(faultsFor, meanGap);
        // One client disconnects with operations in flight.
        await clients[0].DisposeAsync();
        clients.RemoveAt(0);
        await FinishAsync(clients, history);
        await cluster.WaitForAsync("all OSDs up and in", static s => s.OsdsUp == Osds && s.OsdsIn == Osds);
        await cluster.WaitForCleanAsync();
        await using (SoakClient reader = await CreateClientAsync(history, outstanding: 0))
        {
            await reader.ReadAllAsync();
        }

        IReadOnlyList<string> violations = history.Check();
        log(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{history.Count} operations, {history.Unanswered} unanswered, {violations.Count} violations, "
                    + $"{history.AbandonedSearches} searches abandoned"
            )
        );
        Assert.True(violations.Count == 0, string.Join("\n", violations));
        ProcessResult scrub = await cluster.TryCairnAsync(
            "scrub",
            "--deep",
            Pool,
            "--timeout",
            $"{Hang.Limit.TotalSeconds}s"
        );
        Assert.True(scrub.ExitCode == 0, $"replicas differ: {scrub.Output}{scrub.Error}");
    }

    private async Task FinishAsync(List<SoakClient> clients, SoakHistory history)
    {
        try
        {
            await Task.WhenAll(clients.Select(static c => c.FinishAsync(Hang.Limit)));
        }
        catch (TimeoutException)
        {
            Assert.Fail($"{history.Unanswered} operations are not answered {Hang.Limit} after the faults ended");
        }

        foreach (SoakClient client in clients)
        {
            await client.DisposeAsync();
        }
    }

    private Task<SoakClient> CreateClientAsync(SoakHistory history, int outstanding) =>
        SoakClient.StartAsync(
            ++_clients,
            CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"),
            Pool,
            history,
            prefix,
            random.Fork(),
            outstanding
        );
}
