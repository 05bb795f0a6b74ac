using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// A separate entity whose capabilities change over time. Its process keeps reading and writing regardless of the
/// replies, and <see cref="AuthorizationChecker"/> checks which operations succeed.
/// </summary>
internal sealed class Tenant
{
    private const int Objects = 4;
    private const int Outstanding = 3;
    private const long ThinkMaxUs = 1_200_000;

    private readonly SimCluster _simCluster;
    private readonly SeededRandom _random;
    private readonly long _untilUs;

    public Tenant(SimCluster simCluster, SeededRandom random, string entity, long untilUs)
    {
        _simCluster = simCluster;
        _random = random;
        _untilUs = untilUs;
        simCluster.Monitor.Submit(SimCommands.AddClient(entity, AuthorizationChecker.ReadAndWrite));
        StartProcess(entity, generation: 0);
    }

    public ClientProcess Process { get; private set; }

    /// <summary>
    /// Starts another process with a certificate of this generation. The previous process keeps waiting for its
    /// replies.
    /// </summary>
    public void Restart(uint generation) =>
        StartProcess(Process.Entity, Math.Max(generation, Process.Credential.Generation));

    [MemberNotNull(nameof(Process))]
    private void StartProcess(string entity, uint generation)
    {
        ClientProcess process = _simCluster.AddClient(entity, generation);
        Process = process;
        process.Start(async () =>
        {
            await Task.WhenAll(Enumerable.Range(0, Outstanding).Select(_ => RunAsync(process)));
            process.Kill();
        });
    }

    /// <summary>Reads and writes until the time is up, or until another process has replaced this one.</summary>
    private async Task RunAsync(ClientProcess process)
    {
        while (true)
        {
            await process.DelayAsync(_random.NextInRange(0, ThinkMaxUs));
            if (process != Process || _simCluster.Events.NowUs >= _untilUs)
            {
                return;
            }

            string name = _random.NextBelow(Objects).ToString(CultureInfo.InvariantCulture);
            ObjectOp step = _random.NextBool(0.5)
                ? new ReadOp(0, 0)
                : new WriteFullOp(BitConverter.GetBytes(_simCluster.Events.NowUs));
            await process.ApplyAsync(new ObjectId(Simulation.PoolId, process.Entity, name), step);
        }
    }
}
