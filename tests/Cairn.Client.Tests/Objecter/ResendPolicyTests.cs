using Cairn.Client.Objecter;
using Cairn.Crush;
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

    [Fact]
    public void A_new_map_that_resends_a_write_also_resends_the_read_behind_it_but_no_notification()
    {
        PendingOp write = CreateSentOp(new WriteFullOp(default), previous: null);
        PendingOp notify = CreateSentOp(new NotifyOp(default, TimeoutMs: 1), write);
        PendingOp read = CreateSentOp(new StatOp(), notify);
        Assert.False(ResendPolicy.ShouldResend(read, CreateTarget(1), CreateTarget(1), isGap: false, Next));

        write.SentEpoch = Next;
        Assert.False(ResendPolicy.ShouldResend(notify, CreateTarget(1), CreateTarget(1), isGap: false, Next));
        Assert.True(ResendPolicy.ShouldResend(read, CreateTarget(1), CreateTarget(1), isGap: false, Next));
    }

    /// <summary>The map has no OSDs, so an operation that is sent again waits for the next map.</summary>
    [Fact]
    public void A_returned_write_is_resent_with_the_read_behind_it_but_no_notification()
    {
        PendingOp write = CreateSentOp(new WriteFullOp(default), previous: null);
        PendingOp notify = CreateSentOp(new NotifyOp(default, TimeoutMs: 1), write);
        PendingOp read = CreateSentOp(new StatOp(), notify);
        OsdMap map = new() { Fsid = Guid.Empty, Crush = CrushMap.CreateDefault() };
        OpSender sender = new(clientId: 1, ops: null!, sessions: null!, batcher: null!);

        sender.SendWithFollowingReads(map, write);

        Assert.Equal(OpState.Sent, notify.State);
        Assert.Equal(OpState.WaitingForMap, read.State);
    }

    private static PendingOp CreateSentOp(ObjectOp step, PendingOp? previous)
    {
        PendingOp op = new(1, new ObjectId(1, "", "o"), null, [step], static _ => "")
        {
            State = OpState.Sent,
            SentEpoch = Sent,
            Session = new OsdSession(null!, new OsdId(0), default, new Epoch(1)),
            Target = CreateTarget(1),
            Previous = previous,
            Predecessor = previous is null ? 0ul : 1ul,
        };
        previous?.Next = op;
        return op;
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
