using System.Globalization;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// A separate entity whose capabilities change over time. Its process keeps reading and writing regardless of the replies, and
/// <see cref="AuthorizationChecker"/> checks which operations succeed.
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
        (_simCluster, _random, _untilUs) = (simCluster, random, untilUs);
        simCluster.Monitor.Submit(SimCommands.AddClient(entity, AuthorizationChecker.ReadAndWrite));
        Client = StartClient(entity, generation: 0);
    }

    public SimClient Client { get; private set; }

    /// <summary>Starts another process with a certificate of this generation. The previous process keeps waiting for its replies.</summary>
    public void Restart(uint generation) => Client = StartClient(Client.Entity, Math.Max(generation, Client.Generation));

    private SimClient StartClient(string entity, uint generation)
    {
        SimClient client = _simCluster.AddClient(entity, generation);
        for (int i = 0; i < Outstanding; i++)
        {
            ScheduleNext(client);
        }

        return client;
    }

    private void ScheduleNext(SimClient client) => _simCluster.Events.Schedule(_random.NextInRange(0, ThinkMaxUs), () =>
    {
        if (client == Client && _simCluster.Events.NowUs < _untilUs)
        {
            string name = _random.NextBelow(Objects).ToString(CultureInfo.InvariantCulture);
            ObjectOp step = _random.NextBool(0.5) ? new ReadOp(0, 0) : new WriteFullOp(BitConverter.GetBytes(_simCluster.Events.NowUs));
            client.SendUnchecked(new ObjectId(Simulation.PoolId, client.Entity, name), [step], _ => ScheduleNext(client));
        }
        else if (client.PendingCount == 0)
        {
            client.Kill();
        }
    });
}
