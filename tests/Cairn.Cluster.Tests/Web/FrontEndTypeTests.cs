using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Web;

public sealed class FrontEndTypeTests
{
    [Fact]
    public async Task The_front_end_agrees_with_the_types_in_the_OpenAPI_document() =>
        (
            await CairnExecutable.RunAsync(
                "/bin/sh",
                ["-c", "cd \"$0\" && npm run --silent check", ConsoleProcess.FrontEnd],
                new Dictionary<string, string> { ["CAIRN_WEB"] = CairnExecutable.GetPath("cairn-web") }
            )
        ).EnsureSuccess();
}
