using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class OsdFailureDetectorTests
{
    private static readonly LivenessOptions Options = new();
    private readonly OsdFailureDetector _judge = new();

    [Fact]
    public void Two_reporters_on_one_host_count_as_one()
    {
        World world = World.WithOsds(6, perHost: 2);
        AddReport(world, 2, 0);
        AddReport(world, 3, 0);
        Assert.Empty(Detect(world));
        AddReport(world, 4, 0);
        Assert.Equal([0], Detect(world));
    }

    [Fact]
    public void The_reason_says_since_when_the_OSD_has_not_replied()
    {
        World world = World.WithOsds(4);
        AddReport(world, 1, 0);
        AddReport(world, 2, 0);
        Assert.Contains(
            "for 7 s",
            Assert.Single(_judge.Evaluate(world.Map, Options, world.NowMs + 1000)).Reason,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void A_withdrawn_report_does_not_count()
    {
        World world = World.WithOsds(4);
        AddReport(world, 1, 0);
        AddReport(world, 1, 0, FailureKind.StillAlive);
        AddReport(world, 2, 0);
        Assert.Empty(Detect(world));
    }

    [Fact]
    public void A_report_from_an_OSD_that_is_down_does_not_count()
    {
        World world = World.WithOsds(4);
        AddReport(world, 1, 0);
        world.MarkDown(1);
        AddReport(world, 2, 0);
        Assert.Empty(Detect(world));
    }

    [Theory]
    [InlineData(3, FailureKind.ExitConfirmed)]
    [InlineData(2, FailureKind.ConnectionRefused)]
    public void A_connection_refused_report_needs_a_second_confirmation(int second, FailureKind kind)
    {
        World world = World.WithOsds(4);
        AddReport(world, 3, 0, FailureKind.ConnectionRefused);
        Assert.Empty(Detect(world));
        AddReport(world, second, 0, kind);
        Assert.Equal(DownCause.ProcessGone, Assert.Single(_judge.Evaluate(world.Map, Options, world.NowMs)).Cause);
    }

    [Fact]
    public void A_report_expires_unless_it_is_repeated()
    {
        World world = World.WithOsds(4);
        AddReport(world, 1, 0);
        world.NowMs += Options.ReportLifetimeMs;
        AddReport(world, 2, 0);
        Assert.Empty(Detect(world));
    }

    [Fact]
    public void With_two_hosts_a_report_from_the_other_host_is_enough()
    {
        World world = World.WithOsds(2);
        AddReport(world, 1, 0);
        Assert.Equal([0], Detect(world));
    }

    /// <summary>
    /// The OSDs of the failed host cannot be reporters. Otherwise it would stay up until its statistics time out.
    /// </summary>
    [Fact]
    public void With_two_hosts_a_completely_failed_host_is_marked_down()
    {
        World world = World.WithOsds(4, perHost: 2);
        foreach (int failed in (int[])[0, 1])
        {
            AddReport(world, 2, failed);
            AddReport(world, 3, failed);
        }

        Assert.Equal([0, 1], Detect(world));
    }

    [Fact]
    public void With_two_hosts_that_cannot_reach_each_other_one_stays_up()
    {
        World world = World.WithOsds(4, perHost: 2);
        foreach ((int a, int b) in ((int, int)[])[(0, 2), (0, 3), (1, 2), (1, 3)])
        {
            AddReport(world, a, b);
            AddReport(world, b, a);
        }

        Assert.Equal([0, 1], Detect(world));
    }

    /// <summary>The isolated OSDs report all others, and all others report them.</summary>
    [Theory]
    [InlineData(4, 3)]
    [InlineData(6, 4, 5)]
    public void With_two_hosts_isolated_OSDs_do_not_cause_others_to_be_marked_down(int osds, params int[] isolated)
    {
        World world = World.WithOsds(osds, perHost: osds / 2);
        foreach (int isolatedOsd in isolated)
        {
            foreach (int other in Enumerable.Range(0, osds).Where(o => o != isolatedOsd))
            {
                AddReport(world, isolatedOsd, other);
                AddReport(world, other, isolatedOsd);
            }
        }

        Assert.Equal(isolated, Detect(world));
    }

    /// <summary>An OSD on the other host hangs at the same time and cannot report.</summary>
    [Fact]
    public void With_two_hosts_a_failed_host_needs_only_one_reporter()
    {
        World world = World.WithOsds(4, perHost: 2);
        Assert.All([1, 2, 3], silent => AddReport(world, 0, silent));
        Assert.Equal([2, 3], Detect(world));
    }

    [Fact]
    public void On_a_single_host_a_report_from_another_OSD_is_enough()
    {
        World world = World.WithOsds(3, perHost: 3);
        AddReport(world, 1, 0);
        Assert.Equal([0], Detect(world));
    }

    [Fact]
    public void The_nodown_flag_prevents_marking_OSDs_down()
    {
        World world = World.WithOsds(4);
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "nodown" } } });
        AddReport(world, 3, 0, FailureKind.ExitConfirmed);
        Assert.Empty(Detect(world));
    }

    [Fact]
    public void Reports_are_ignored_when_most_OSDs_are_already_down()
    {
        World world = World.WithOsds(8);
        for (int i = 0; i < 6; i++)
        {
            world.MarkDown(i);
        }

        AddReport(world, 6, 7, FailureKind.ExitConfirmed);
        Assert.Empty(Detect(world));
    }

    private void AddReport(World world, int reporter, int osd, FailureKind kind = FailureKind.NoResponse) =>
        _judge.Add(
            world.Map,
            new FailureReport(
                new OsdId(reporter),
                world.Osd(reporter).UpFrom,
                new OsdId(osd),
                world.Osd(osd).UpFrom,
                kind,
                6000
            ),
            world.NowMs
        );

    [Fact]
    public void A_clock_that_goes_backward_fails_an_assertion()
    {
        World world = World.WithOsds(4);
        _judge.Evaluate(world.Map, Options, world.NowMs);
        Assert.Throws<InvariantException>(() => _judge.Evaluate(world.Map, Options, world.NowMs - 1));
    }

    private IEnumerable<int> Detect(World world) =>
        _judge.Evaluate(world.Map, Options, world.NowMs).Select((OsdMarkDown v) => v.Osd);
}
