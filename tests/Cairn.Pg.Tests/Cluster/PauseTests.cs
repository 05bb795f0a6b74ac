using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Operations wait while a snapshot is created of namespaces that have several writers.</summary>
public sealed class PauseTests
{
    private readonly TestCluster _cluster = new(
        4,
        2,
        new PgOptions
        {
            MinLogEntries = 4,
            LogTrimBatch = 1,
            DupsTracked = 4,
        },
        [0, 1, 2]
    );

    public PauseTests() => _cluster.Run();

    [Fact]
    public void Operations_on_a_paused_namespace_wait_in_order_and_others_proceed()
    {
        Eversion pause = Pause();
        ulong write = Write();
        ulong read = _cluster.Submit("a", new ReadOp(0, 0));
        _cluster.Namespace = "other";
        Assert.Equal(OpStatus.Ok, _cluster.Write("a", "elsewhere").Status);
        Assert.All([write, read], op => Assert.Null(_cluster.FindReply(op)));

        Assert.Equal(OpStatus.Ok, Resume(pause));
        Assert.Equal("new"u8.ToArray(), _cluster.FindReply(read)!.Results[0].Data.ToArray());
    }

    [Fact]
    public void A_write_does_not_wait_for_a_pause_that_began_after_it_arrived()
    {
        Eversion first = Pause();
        ulong early = Write();
        Pause();
        ulong late = Write();
        Resume(first);
        Assert.NotNull(_cluster.FindReply(early));
        Assert.Null(_cluster.FindReply(late));
    }

    [Fact]
    public void A_resent_pause_request_creates_only_one_pause()
    {
        ulong request = _cluster.SubmitPgOp(new PauseOp([""]));
        var again = new OsdOp(new RequestId(7, request), _cluster.Pg, null, _cluster.Map.Epoch, [new PauseOp([""])]);
        _cluster.Primary.Handle(_cluster.Pg, new ClientOp(again, (long)request, _cluster.Client));
        ulong write = Write();
        Resume(_cluster.FindReply(request)!.Version);
        Assert.NotNull(_cluster.FindReply(write));
    }

    [Fact]
    public void A_paused_resend_is_not_executed_after_its_original_has_been_trimmed_from_the_log()
    {
        Eversion first = Pause();
        ulong original = _cluster.Submit("a", new AppendOp("once"u8.ToArray()));
        Eversion second = Pause();
        _cluster.Resend(original, "a", new AppendOp("once"u8.ToArray()));
        Resume(first);
        _cluster.Namespace = "other";
        for (int i = 0; i < 20; i++)
        {
            _cluster.Write($"other{i}", "");
        }

        _cluster.Namespace = "";
        Resume(second);
        Assert.Equal("once", _cluster.Read("a"));
    }

    [Fact]
    public void A_pause_expires_if_its_client_dies_and_the_resume_reports_that()
    {
        Eversion pause = Pause();
        ulong write = Write();
        _cluster.RunFor(PauseOp.TimeoutMs + 1000);
        Assert.Equal(OpStatus.Ok, _cluster.FindReply(write)?.Status);
        Assert.Equal(OpStatus.NotFound, Resume(pause));
    }

    [Fact]
    public void A_new_interval_ends_the_pause_and_loses_no_operation()
    {
        Eversion pause = Pause();
        ulong write = Write();
        _cluster.Down(2, 0, 1);
        _cluster.Run();
        Assert.Equal(OpStatus.Ok, _cluster.FindReply(write)?.Status);
        Pause();
        Assert.Equal(OpStatus.NotFound, Resume(pause));
    }

    [Theory]
    [InlineData("allow r", OpStatus.PermissionDenied)]
    [InlineData("allow rw namespace=mine", OpStatus.PermissionDenied)]
    [InlineData("allow rw namespace=mine, allow rw namespace=theirs", OpStatus.Ok)]
    public void Only_a_client_with_write_access_to_all_the_namespaces_can_pause_them(string caps, OpStatus expected)
    {
        _cluster.AdvanceMap(change: map =>
            map with
            {
                Auth = map.Auth.SetItem("client.x", new ClientCaps("allow r", caps)),
            }
        );
        _cluster.Client = new ClientPermissions("client.x");
        Assert.Equal(expected, Execute(new PauseOp(["mine", "theirs"])).Status);
    }

    private ulong Write() => _cluster.Submit("a", new WriteFullOp("new"u8.ToArray()));

    private Eversion Pause() => Execute(new PauseOp([""])).Version;

    private OpStatus Resume(Eversion pause) => Execute(new ResumeOp([""], pause)).Status;

    private OsdOpReply Execute(ObjectOp step)
    {
        ulong asked = _cluster.SubmitPgOp(step);
        _cluster.Run();
        return _cluster.FindReply(asked)!;
    }
}
