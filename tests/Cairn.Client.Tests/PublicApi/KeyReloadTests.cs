using System.Collections.Concurrent;
using Cairn.Client.Tests.Fakes;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Security;

namespace Cairn.Client.Tests.PublicApi;

public sealed class KeyReloadTests
{
    private const uint NewGeneration = 20;

    [Fact]
    public async Task Volume_operations_wait_while_the_certificate_is_revoked_and_continue_with_the_next_one()
    {
        await using ClientFixture world = new();
        FakeCluster cluster = world.Cluster;
        ConcurrentQueue<(RequestId Id, uint Generation)> attempts = [];
        TaskCompletionSource received = new(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                if (op.Object!.Name == "block")
                {
                    attempts.Enqueue((op.Id, osd.ClientGeneration));
                    received.TrySetResult();
                }

                return osd.ClientGeneration == NewGeneration ? FakeOsdAction.AckWithoutApplying : FakeOsdAction.Ignore;
            };
        }

        await using CairnClient client = await CairnClient.ConnectAsync(world.Options).WaitAsync(Hang.Limit);
        PoolContext pool = await client.OpenPoolAsync("data");
        Task volumeWrite = pool.WithNamespace("volume:1").WriteFullAsync("block", new byte[] { 1 });
        await received.Task.WaitAsync(Hang.Limit);
        Task otherWrite = pool.WriteFullAsync("o", new byte[] { 1 });
        OsdMap revoked = cluster.CreateNextMap(static m =>
            m with
            {
                Revocations = m.Revocations with
                {
                    Generations = m.Revocations.Generations.Add("client.admin", NewGeneration),
                },
            }
        );
        world.Monitor.Map = revoked;
        world.Monitor.EnforcesRevocations = true;
        world.Monitor.Send(revoked);
        world.Monitor.BreakSubscription();
        await Assert.ThrowsAsync<CairnException>(() => otherWrite.WaitAsync(Hang.Limit));
        Assert.False(volumeWrite.IsCompleted);

        world.Monitor.Map = revoked with { Epoch = revoked.Epoch.Next };
        using (ClusterCa ca = ClusterCa.Open(cluster.TlsDirectory))
        {
            ca.Issue(
                cluster.TlsDirectory,
                new Credential(EntityName.Client("admin"), NewGeneration),
                TimeProvider.System
            );
        }

        await volumeWrite.WaitAsync(Hang.Limit);
        Assert.Single(attempts.DistinctBy(static a => a.Id));
        Assert.Equal([0, NewGeneration], attempts.Select(static a => a.Generation).Distinct());
        await client.WaitForMapAsync(revoked.Epoch.Next).WaitAsync(Hang.Limit);
    }
}
