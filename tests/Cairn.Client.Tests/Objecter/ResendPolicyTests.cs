using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

public sealed class ResendPolicyTests
{
    private static readonly Epoch Sent = new(10);
    private static readonly Epoch Next = new(11);

    [Fact]
    public void Within_an_interval_only_operations_that_no_OSD_has_are_sent()
    {
        Assert.False(ShouldResend(OpState.Sent)); // Its primary has it.
        Assert.True(ShouldResend(OpState.WaitingForMap));
        Assert.True(ShouldResend(OpState.Held)); // With a new map, the OSD may be able to serve it.
    }

    [Fact]
    public void A_new_interval_a_map_gap_or_an_OSD_restart_causes_a_resend()
    {
        Assert.True(ShouldResend(OpState.Sent, minSize: 2));
        Assert.True(ShouldResend(OpState.Sent, isGap: true));
        Assert.True(ShouldResend(OpState.Sent, isRetired: true));
    }

    /// <summary>The OSD has e12. Until the client has it too, the OSD would drop the operation again.</summary>
    [Fact]
    public void A_dropped_operation_waits_for_the_map_of_the_OSD_that_dropped_it()
    {
        Assert.False(ShouldResend(OpState.Dropped, droppedBy: 12));
        Assert.True(ShouldResend(OpState.Dropped, droppedBy: 11));
    }

    private static bool ShouldResend(
        OpState state,
        int minSize = 1,
        bool isGap = false,
        bool isRetired = false,
        uint droppedBy = 0
    )
    {
        PendingOp op = new(1, new ObjectId(1, "", "o"), null, [new StatOp()], static _ => "")
        {
            State = state,
            SentEpoch = Sent,
            DroppedEpoch = new Epoch(droppedBy),
            Session = new OsdSession(null!, new OsdId(0), default, new Epoch(1)) { IsRetired = isRetired },
        };
        return ResendPolicy.ShouldResend(op, CreateTarget(1), CreateTarget(minSize), isGap, Next);
    }

    private static PgTarget CreateTarget(int minSize)
    {
        OsdId osd = new(0);
        Pool pool = new()
        {
            Id = 1,
            Name = "p",
            Size = 1,
            MinSize = minSize,
            PgNum = 1,
            PgpNum = 1,
            CrushRule = 0,
        };
        return new(new PgId(1, 0), new PgMapping([osd], osd, [osd], osd), pool, Epoch.None);
    }
}
