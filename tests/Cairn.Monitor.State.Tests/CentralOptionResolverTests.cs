using System.Collections.Immutable;

namespace Cairn.Monitor.State.Tests;

public sealed class CentralOptionResolverTests
{
    private static readonly ImmutableSortedDictionary<ConfigKey, string> Options = ImmutableSortedDictionary<
        ConfigKey,
        string
    >
        .Empty.Add(new ConfigKey("osd.1", "a"), "one OSD")
        .Add(new ConfigKey("osd", "a"), "all OSDs")
        .Add(new ConfigKey("global", "a"), "global")
        .Add(new ConfigKey("mon", "b"), "all monitors");

    [Fact]
    public void The_most_specific_option_comes_last() =>
        Assert.Equal(["global", "all OSDs", "one OSD"], GetValues("osd.1"));

    [Fact]
    public void A_daemon_gets_only_the_options_that_apply_to_it()
    {
        Assert.Equal(["global", "all OSDs"], GetValues("osd.11"));
        Assert.Equal(["global", "all monitors"], GetValues("mon.a"));
    }

    private static IEnumerable<string> GetValues(string entity) =>
        CentralOptionResolver.GetOptionsForEntity(Options, entity).Select(static o => o.Value);
}
