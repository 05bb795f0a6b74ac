namespace Cairn.Simulation.Tests;

public sealed class ScenarioOverridesTests
{
    [Theory]
    [InlineData(
        "--osds 9 --faults OsdKillFault,PgSplitFault --disasters none --volumes all --snapshots none --erasure all --seconds 30"
    )]
    [InlineData("--leases all --buckets all --attachments all --pairs all --erasure half")]
    public void The_replay_command_repeats_the_options_of_the_run(string options)
    {
        SoakArguments? arguments = SoakArguments.Parse(options.Split(' '), out _);

        Assert.Equal($" {options}", arguments?.Limits.ToString());
    }
}
