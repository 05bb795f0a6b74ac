using System.CommandLine;
using System.Text.Json.Nodes;
using Cairn.Web.Hosting;

namespace Cairn.Web.Tests;

public sealed class ApiDescriptionTests
{
    [Fact]
    public async Task The_description_is_printed_without_a_cluster_and_matches_what_the_API_writes()
    {
        using StringWriter output = new();
        ParseResult command = WebCommandLine.Build().Parse(["--openapi", "--conf", "/nonexistent"]);

        int exitCode = await command.InvokeAsync(new InvocationConfiguration { Output = output });

        Assert.Equal(0, exitCode);
        JsonNode document = JsonNode.Parse(output.ToString())!;
        JsonObject responses = document["paths"]!["/api/actions/pool-create"]!["post"]!["responses"]!.AsObject();
        Assert.Equal(["200", "202", "default"], responses.Select(static response => response.Key));

        // ActionField.Key is computed, so it has neither a setter nor a constructor parameter.
        JsonNode schemas = document["components"]!["schemas"]!;
        Assert.Contains("key", schemas["ActionField"]!["required"]!.AsArray().GetValues<string>());
        Assert.Equal("string", $"{schemas["ActionField"]!["properties"]!["key"]!["type"]}");
        Assert.Equal("integer", $"{schemas["TopologyRow"]!["properties"]!["read_errors"]!["type"]}");

        // OsdStatus is nullable in OsdTreeRow, but not in OsdUsage.
        Assert.All(schemas["OsdStatus"]!["enum"]!.AsArray(), Assert.NotNull);
    }
}
