using Cairn.Admin.Pgs;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Tests.Scrub;

public sealed class ScrubDelayReporterTests
{
    private static readonly OsdMap Map = new()
    {
        Fsid = Guid.NewGuid(),
        Osds =
        [
            new OsdState
            {
                Uuid = Guid.NewGuid(),
                Up = true,
                Weight = OsdState.FullWeight,
            },
            new OsdState
            {
                Uuid = Guid.NewGuid(),
                Up = false,
                Weight = OsdState.FullWeight,
            },
            new OsdState { Uuid = Guid.NewGuid(), Up = false },
        ],
        Crush = CrushMap.CreateDefault(),
    };

    private readonly StringWriter _output = new();

    [Fact]
    public async Task A_degraded_PG_is_reported_immediately_and_only_once_with_the_OSD_that_is_down()
    {
        ScrubDelayReporter reporter = new(_output.WriteLine);
        PgStat[] waiting = [CreateStat(5, "active+undersized+degraded"), CreateStat(6, "active+clean+scrubbing+deep")];
        await reporter.ReportAsync(waiting, static () => Task.FromResult(Map));
        await reporter.ReportAsync(waiting, static () => Task.FromResult(Map));
        Assert.Equal(
            "1.5 is active+undersized+degraded and will be scrubbed once it is clean; osd.1 is down\n",
            _output.ToString()
        );
    }

    [Fact]
    public async Task Several_delayed_PGs_are_reported_with_one_example()
    {
        await new ScrubDelayReporter(_output.WriteLine).ReportAsync(
            [CreateStat(5, "peering"), CreateStat(6, "down")],
            static () => Task.FromResult(Map)
        );
        Assert.Equal(
            "2 PGs will be scrubbed once they are clean (for example, 1.5 is peering); osd.1 is down\n",
            _output.ToString()
        );
    }

    [Fact]
    public async Task A_scrub_has_a_wait_reason_only_while_none_of_its_PGs_can_advance()
    {
        ScrubDelayReporter reporter = new(_output.WriteLine);
        await reporter.ReportAsync([CreateStat(5, "down")], static () => Task.FromResult(Map));
        Assert.Equal("1.5 is down and will be scrubbed once it is clean", reporter.WaitReason);

        await reporter.ReportAsync([CreateStat(5, "down"), CreateStat(6, "active+clean")], static () =>
            Task.FromResult(Map)
        );
        Assert.Null(reporter.WaitReason);
    }

    private static PgStat CreateStat(uint seed, string state) =>
        new()
        {
            Pool = 1,
            Seed = seed,
            State = state,
        };
}
