using System.Globalization;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// An entity of its own, whose rights come and go. Its process goes on reading and writing whatever it is told, and
/// <see cref="RightsWatch"/> judges what it gets done.
/// </summary>
internal sealed class Tenant
{
    private const int Objects = 4;
    private const int Outstanding = 3;
    private const long ThinkMaxUs = 1_200_000;

    private readonly World _world;
    private readonly SeededRandom _random;
    private readonly long _untilUs;

    public Tenant(World world, SeededRandom random, string entity, long untilUs)
    {
        (_world, _random, _untilUs) = (world, random, untilUs);
        world.Monitor.Order(MonitorCommands.AddClient(entity, RightsWatch.ReadAndWrite));
        Client = Begin(entity, generation: 0);
    }

    public SimClient Client { get; private set; }

    /// <summary>Another process begins with a certificate of this generation. The one before still waits for its answers.</summary>
    public void Restart(uint generation) => Client = Begin(Client.Entity, Math.Max(generation, Client.Generation));

    private SimClient Begin(string entity, uint generation)
    {
        SimClient client = _world.AddClient(entity, generation);
        for (int i = 0; i < Outstanding; i++)
        {
            Plan(client);
        }

        return client;
    }

    private void Plan(SimClient client) => _world.Events.After(_random.Between(0, ThinkMaxUs), () =>
    {
        if (client == Client && _world.Events.NowUs < _untilUs)
        {
            string name = _random.Below(Objects).ToString(CultureInfo.InvariantCulture);
            ObjectOp step = _random.Chance(0.5) ? new ReadOp(0, 0) : new WriteFullOp(BitConverter.GetBytes(_world.Events.NowUs));
            client.Ask(new ObjectId(Simulation.PoolId, client.Entity, name), [step], _ => Plan(client));
        }
        else if (client.PendingCount == 0)
        {
            client.Kill();
        }
    });
}
