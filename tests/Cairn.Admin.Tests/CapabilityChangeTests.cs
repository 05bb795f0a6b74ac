using System.Text.Json.Nodes;

namespace Cairn.Admin.Tests;

/// <summary>Tests that commands print the capabilities that they change.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class CapabilityChangeTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task Only_the_grants_that_change_are_printed()
    {
        string added = await Cluster.CairnAsync("auth", "add", "client.shown", "mon", "allow r", "osd", "allow r");
        string changed = await Cluster.CairnAsync("auth", "caps", "client.shown", "mon", "allow  r", "osd", "allow rw");
        string removed = await Cluster.CairnAsync("auth", "rm", "client.shown");

        Assert.Equal(["gains mon 'allow r'", "gains osd 'allow r'"], GetChanges(added, "client.shown"));
        Assert.Equal(["gains osd 'allow rw'", "loses osd 'allow r'"], GetChanges(changed, "client.shown"));
        Assert.Equal(["loses mon 'allow r'", "loses osd 'allow rw'"], GetChanges(removed, "client.shown"));
    }

    [Fact]
    public async Task A_rename_prints_who_gains_and_who_loses_the_pool()
    {
        await Cluster.CreatePoolAsync("named-first");
        await Cluster.CairnAsync("auth", "add", "client.first", "osd", "allow r pool=named-first, allow r pool=other");
        await Cluster.CairnAsync("auth", "add", "client.later", "mon", "profile volumes pool=named-later");

        string output = await Cluster.CairnAsync("pool", "rename", "named-first", "named-later");

        Assert.Equal(["loses osd 'allow r pool=named-first'"], GetChanges(output, "client.first"));
        Assert.Equal(["gains mon 'profile volumes pool=named-later'"], GetChanges(output, "client.later"));
    }

    [Fact]
    public async Task A_JSON_result_contains_the_changes_whether_it_is_an_object_or_a_list()
    {
        string hosts = await Cluster.CairnAsync("host", "add", "listed", "--format", "json");
        string outcome = await Cluster.CairnAsync("host", "grant", "listed", "data", "--format", "json");

        JsonNode hostChange = JsonNode.Parse(hosts)![0]!["capability_changes"]![0]!;
        JsonNode poolChange = JsonNode.Parse(outcome)!["capability_changes"]![0]!;
        Assert.Equal("profile osd-host", (string?)hostChange["added"]!["mon"]![0]);
        Assert.Equal("client.listed", (string?)poolChange["client"]);
        Assert.Equal("profile volumes pool=data", (string?)poolChange["added"]!["osd"]![0]);
    }

    private static IEnumerable<string> GetChanges(string output, string client)
    {
        string prefix = $"{client} ";
        IEnumerable<string> lines = output.Split('\n').Where(line => line.StartsWith(prefix, StringComparison.Ordinal));
        return lines.Select(line => line[prefix.Length..]);
    }
}
