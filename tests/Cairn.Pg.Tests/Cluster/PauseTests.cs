using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Operations wait while a snapshot is made of what several clients write.</summary>
public sealed class PauseTests
{
    private readonly TestCluster _cluster = new(4, 0, 1, 2);

    public PauseTests() => _cluster.Run();

    [Fact]
    public void Operations_on_the_namespace_wait_in_their_order_and_others_go_on()
    {
        Eversion pause = Pause();
        ulong write = Write();
        ulong read = _cluster.Submit("a", new ReadOp(0, 0));
        _cluster.Namespace = "other";
        Assert.Equal(OpStatus.Ok, _cluster.Write("a", "elsewhere").Status);
        Assert.All([write, read], op => Assert.Null(_cluster.ReplyTo(op)));

        Assert.Equal(OpStatus.Ok, Resume(pause));
        Assert.Equal("new"u8.ToArray(), _cluster.ReplyTo(read)!.Results[0].Data.ToArray());
    }

    [Fact]
    public void A_write_does_not_wait_for_a_pause_that_began_after_it_came()
    {
        Eversion first = Pause();
        ulong early = Write();
        Pause();
        ulong late = Write();
        Resume(first);
        Assert.NotNull(_cluster.ReplyTo(early));
        Assert.Null(_cluster.ReplyTo(late));
    }

    [Fact]
    public void A_pause_that_is_asked_for_twice_is_one()
    {
        ulong request = _cluster.Ask(new PauseOp([""]));
        var again = new OsdOp(new RequestId(7, request), _cluster.Pg, null, _cluster.Map.Epoch, [new PauseOp([""])]);
        _cluster.Primary.Handle(_cluster.Pg, new ClientOp(again, (long)request, _cluster.Client));
        ulong write = Write();
        Resume(_cluster.ReplyTo(request)!.Version);
        Assert.NotNull(_cluster.ReplyTo(write));
    }

    [Fact]
    public void A_pause_whose_client_has_died_ends_by_itself_and_says_so()
    {
        Eversion pause = Pause();
        ulong write = Write();
        _cluster.RunFor(PauseOp.LongestMs + 1000);
        Assert.Equal(OpStatus.Ok, _cluster.ReplyTo(write)?.Status);
        Assert.Equal(OpStatus.NotFound, Resume(pause));
    }

    [Fact]
    public void A_new_interval_ends_the_pause_and_loses_no_operation()
    {
        Eversion pause = Pause();
        ulong write = Write();
        _cluster.Down(2, 0, 1);
        _cluster.Run();
        Assert.Equal(OpStatus.Ok, _cluster.ReplyTo(write)?.Status);
        Pause();
        Assert.Equal(OpStatus.NotFound, Resume(pause));
    }

    [Theory]
    [InlineData("allow r", OpStatus.PermissionDenied)]
    [InlineData("allow rw namespace=mine", OpStatus.PermissionDenied)]
    [InlineData("allow rw namespace=mine, allow rw namespace=theirs", OpStatus.Ok)]
    public void Only_a_client_that_may_write_all_the_namespaces_can_pause_them(string caps, OpStatus expected)
    {
        _cluster.NextMap(change: map => map with { Auth = map.Auth.SetItem("client.x", new ClientCaps("allow r", caps)) });
        _cluster.Client = new ClientRights("client.x");
        Assert.Equal(expected, Ask(new PauseOp(["mine", "theirs"])).Status);
    }

    private ulong Write() => _cluster.Submit("a", new WriteFullOp("new"u8.ToArray()));

    private Eversion Pause() => Ask(new PauseOp([""])).Version;

    private OpStatus Resume(Eversion pause) => Ask(new ResumeOp([""], pause)).Status;

    private OsdOpReply Ask(ObjectOp step)
    {
        ulong asked = _cluster.Ask(step);
        _cluster.Run();
        return _cluster.ReplyTo(asked)!;
    }
}
