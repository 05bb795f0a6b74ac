using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Safety;

namespace Cairn.Monitor.State.Tests.Operations;

/// <summary>Compares previews with what the commands then do.</summary>
public sealed class PreviewTests
{
    [Fact]
    public void A_preview_reports_an_edit_that_the_CRUSH_map_does_not_allow()
    {
        OperationWorld cluster = new(osds: 3);
        Command command = new()
        {
            PoolCreate = new PoolCreate
            {
                Name = "new",
                Size = 3,
                PgNum = 8,
                FailureDomain = "shelf",
            },
        };

        CommandPreview preview = CommandPreviewer.Preview(cluster.World.State, command, cluster.Observe());

        Assert.Equal(cluster.Submit(command)[0].Message, preview.Refusal);
    }

    [Theory]
    [InlineData(3, OperationKind.Drain, false)]
    [InlineData(3, OperationKind.Replace, false)]
    [InlineData(6, OperationKind.Drain, true)]
    [InlineData(6, OperationKind.Replace, true)]
    [InlineData(6, OperationKind.Retire, true)]
    public void A_preview_has_the_verdict_and_the_movement_of_its_command(int osds, OperationKind kind, bool isSafe)
    {
        OperationWorld cluster = new(osds) { EditStat = static pg => pg.Bytes = 10 };
        cluster.Settle();
        OsdMap before = cluster.World.Map;
        Command command = OperationWorld.Start(kind, 1);
        CommandPreview preview = CommandPreviewer.Preview(cluster.World.State, command, cluster.Observe());

        ChangeResult result = cluster.Submit(command)[0];
        int copies = before
            .EnumeratePgs()
            .Sum(pg => cluster.World.Map.MapPg(pg).Up.Except(before.MapPg(pg).Up).Count());
        Assert.Equal((isSafe, isSafe), (result.Status == CommandStatus.Ok, copies > 0));
        Assert.Equal((isSafe ? null : result.Message, 10L * copies), (preview.Refusal, preview.MovedBytes));
    }
}
