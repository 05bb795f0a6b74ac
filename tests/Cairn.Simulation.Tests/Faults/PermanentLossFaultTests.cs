using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Simulation.Tests.Faults;

public sealed class PermanentLossFaultTests
{
    private const long SecondUs = 1_000_000;
    private const int Objects = 12;

    [Theory]
    [InlineData(0, LossCause.NoCopyLeft, LossKind.AllObjects)]
    [InlineData(0, LossCause.OutdatedCopyLeft, LossKind.RecentWrites)]
    [InlineData(0, LossCause.InterruptedRecovery, LossKind.DeletedObjects, LossKind.RevertedObjects)]
    [InlineData(2, LossCause.NoCopyLeft, LossKind.AllObjects, LossKind.DeletedObjects)]
    [InlineData(2, LossCause.OutdatedCopyLeft, LossKind.RecentWrites)]
    [InlineData(2, LossCause.InterruptedRecovery, LossKind.DeletedObjects)]
    public void Acknowledged_writes_are_lost_and_the_records_cover_them(
        int dataShards,
        LossCause cause,
        params LossKind[] kinds
    )
    {
        SimCluster cluster = CreateCluster(dataShards);
        ClientProcess writer = cluster.AddClient();
        Dictionary<ObjectId, byte> written = [];
        List<ObjectId> lost = [];
        LossRecord[] records = [];
        PermanentLossFault fault = new(meanGapUs: 0) { Causes = [cause] };
        fault.Began += () => writer.Start(() => WriteAsync(value: 2, Objects / 2));
        fault.Review = async administrator =>
        {
            records = [.. cluster.Monitor.Map.Losses.Unacknowledged];
            await FindLostAsync(administrator);
        };

        writer.Start(async () =>
        {
            await WriteAsync(value: 1, Objects);
            fault.Start(cluster, new SeededRandom(1), untilUs: cluster.Events.NowUs + SecondUs);
        });
        while (!fault.IsFinished)
        {
            cluster.Events.RunUntil(cluster.Events.NowUs + SecondUs);
        }

        LossScope scope = new(records);
        Assert.Contains(records, record => kinds.Contains(record.Kind));
        Assert.NotEmpty(lost);
        Assert.All(lost, id => Assert.True(scope.Includes(id.Pool, id.Namespace, id.Name)));
        Assert.Empty(cluster.Monitor.Map.Losses.Unacknowledged);
        Assert.True(cluster.IsClean);

        async Task WriteAsync(byte value, int count)
        {
            for (int i = 0; i < count; i++)
            {
                ObjectId id = new(Simulation.PoolId, "", $"object-{i}");
                await writer.ApplyAsync(id, new WriteFullOp(new[] { value }));
                written[id] = value;
            }
        }

        async Task FindLostAsync(ClientProcess reader)
        {
            foreach ((ObjectId id, byte value) in written.ToArray())
            {
                OsdOpReply reply = await reader.ApplyAsync(id, new ReadOp(0, 0));
                if (reply.Status != OpStatus.Ok || reply.Results[0].Data.Span[0] < value)
                {
                    lost.Add(id);
                }
            }
        }
    }

    private static SimCluster CreateCluster(int dataShards)
    {
        int minSize = Math.Max(1, dataShards);
        ClusterOptions options = new()
        {
            OsdCount = (2 * minSize) + 1,
            DataShards = dataShards,
            ReportsPgStats = true,
        };
        SimCluster cluster = new(seed: 1, options, new EventTrace(0));
        cluster.Events.RunUntil(2 * SecondUs);

        Command create = SimCommands.CreatePool("sim", pgNum: 2, size: 2 * minSize, minSize);
        create.PoolCreate.Kind = dataShards > 0 ? PoolKind.Erasure : PoolKind.Replicated;
        create.PoolCreate.DataShards = (uint)dataShards;
        cluster.Monitor.Submit(create);
        cluster.Events.RunUntil(6 * SecondUs);
        return cluster;
    }
}
