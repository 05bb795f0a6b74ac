using Cairn.Client;
using Cairn.Control;

namespace Cairn.Admin.Tests;

/// <summary>Tests changes to OSDs.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class OsdManagerTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task Removing_several_OSDs_spares_one_that_gets_an_ID_of_theirs_between_the_steps()
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        await admin.Osds.CreateAsync(Guid.NewGuid(), id: 20);
        await admin.Osds.CreateAsync(Guid.NewGuid(), id: 21);
        await using IAsyncEnumerator<CommandOutcome> steps = admin
            .Osds.RemoveAsync(["20", "21"], confirm: true)
            .GetAsyncEnumerator();
        Assert.True(await steps.MoveNextAsync());

        await Cluster.CairnAsync("osd", "rm", "21", "--yes-i-really-mean-it");
        await admin.Osds.CreateAsync(Guid.NewGuid(), id: 21);
        AdminException refusal = await Assert.ThrowsAsync<AdminException>(async () => await steps.MoveNextAsync());

        Assert.Equal(ErrorCode.ConcurrentChange, refusal.Reason);
        await Cluster.CairnAsync("osd", "rm", "21", "--yes-i-really-mean-it");
    }
}
