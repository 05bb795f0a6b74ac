using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class FailureJudgeTests
{
    private static readonly LivenessOptions Options = new();
    private readonly FailureJudge _judge = new();

    [Fact]
    public void Two_reporters_on_one_host_are_one_voice()
    {
        World world = World.WithOsds(6, perHost: 2);
        Report(world, 2, 0);
        Report(world, 3, 0);
        Assert.Empty(Judge(world));
        Report(world, 4, 0);
        Assert.Equal([0], Judge(world));
    }

    [Fact]
    public void A_reporter_that_takes_its_word_back_does_not_count()
    {
        World world = World.WithOsds(4);
        Report(world, 1, 0);
        Report(world, 1, 0, FailureKind.StillAlive);
        Report(world, 2, 0);
        Assert.Empty(Judge(world));
    }

    [Fact]
    public void A_reporter_that_is_down_itself_does_not_count()
    {
        World world = World.WithOsds(4);
        Report(world, 1, 0);
        world.MarkDown(1);
        Report(world, 2, 0);
        Assert.Empty(Judge(world));
    }

    [Theory]
    [InlineData(3, FailureKind.ProcessSeenGone)]
    [InlineData(2, FailureKind.ProcessGone)]
    public void That_a_process_is_gone_needs_a_second_sign(int second, FailureKind kind)
    {
        World world = World.WithOsds(4);
        Report(world, 3, 0, FailureKind.ProcessGone);
        Assert.Empty(Judge(world));
        Report(world, second, 0, kind);
        Assert.Equal(DownCause.ProcessGone, Assert.Single(_judge.Judge(world.Map, Options, world.NowMs)).Cause);
    }

    [Fact]
    public void A_report_that_is_not_repeated_ends()
    {
        World world = World.WithOsds(4);
        Report(world, 1, 0);
        world.NowMs += Options.ReportLifetimeMs;
        Report(world, 2, 0);
        Assert.Empty(Judge(world));
    }

    [Fact]
    public void In_a_cluster_of_two_hosts_the_other_one_is_witness_enough()
    {
        World world = World.WithOsds(2);
        Report(world, 1, 0);
        Assert.Equal([0], Judge(world));
    }

    /// <summary>Those of the dead host can't be its witnesses: it would else stay up until its statistics are missed.</summary>
    [Fact]
    public void Of_two_hosts_one_that_is_gone_as_a_whole_is_marked_down()
    {
        World world = World.WithOsds(4, perHost: 2);
        foreach (int gone in (int[])[0, 1])
        {
            Report(world, 2, gone);
            Report(world, 3, gone);
        }

        Assert.Equal([0, 1], Judge(world));
    }

    [Fact]
    public void Of_two_hosts_that_do_not_reach_each_other_one_stays_up()
    {
        World world = World.WithOsds(4, perHost: 2);
        foreach ((int a, int b) in ((int, int)[])[(0, 2), (0, 3), (1, 2), (1, 3)])
        {
            Report(world, a, b);
            Report(world, b, a);
        }

        Assert.Equal([0, 1], Judge(world));
    }

    /// <summary>They report everybody, and everybody reports them.</summary>
    [Theory]
    [InlineData(4, 3)]
    [InlineData(6, 4, 5)]
    public void Of_two_hosts_OSDs_that_reach_nobody_take_nobody_with_them(int osds, params int[] lonely)
    {
        World world = World.WithOsds(osds, perHost: osds / 2);
        foreach (int alone in lonely)
        {
            foreach (int other in Enumerable.Range(0, osds).Where(o => o != alone))
            {
                Report(world, alone, other);
                Report(world, other, alone);
            }
        }

        Assert.Equal(lonely, Judge(world));
    }

    /// <summary>One of the other host hangs at the same time, and can't report.</summary>
    [Fact]
    public void Of_two_hosts_one_that_is_gone_needs_one_witness()
    {
        World world = World.WithOsds(4, perHost: 2);
        Assert.All([1, 2, 3], silent => Report(world, 0, silent));
        Assert.Equal([2, 3], Judge(world));
    }

    [Fact]
    public void On_a_single_host_its_other_OSDs_are_witness_enough()
    {
        World world = World.WithOsds(3, perHost: 3);
        Report(world, 1, 0);
        Assert.Equal([0], Judge(world));
    }

    [Fact]
    public void Nodown_is_obeyed()
    {
        World world = World.WithOsds(4);
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "nodown" } } });
        Report(world, 3, 0, FailureKind.ProcessSeenGone);
        Assert.Empty(Judge(world));
    }

    [Fact]
    public void When_most_are_down_already_reports_are_no_longer_believed()
    {
        World world = World.WithOsds(8);
        for (int i = 0; i < 6; i++)
        {
            world.MarkDown(i);
        }

        Report(world, 6, 7, FailureKind.ProcessSeenGone);
        Assert.Empty(Judge(world));
    }

    private void Report(World world, int reporter, int osd, FailureKind kind = FailureKind.NoAnswer) => _judge.Add(
        world.Map,
        new FailureReport(new OsdId(reporter), world.Osd(reporter).UpFrom, new OsdId(osd), world.Osd(osd).UpFrom, kind, 6000),
        world.NowMs);

    [Fact]
    public void A_clock_that_goes_back_stops_the_monitor()
    {
        World world = World.WithOsds(4);
        _judge.Judge(world.Map, Options, world.NowMs);
        Assert.Throws<InvariantException>(() => _judge.Judge(world.Map, Options, world.NowMs - 1));
    }

    private IEnumerable<int> Judge(World world) => _judge.Judge(world.Map, Options, world.NowMs).Select((OsdMarkDown v) => v.Osd);
}
