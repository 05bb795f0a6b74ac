using System.CommandLine;
using System.Text.Json;
using Cairn.Nbd.Commands;

namespace Cairn.Nbd.Tests.Commands;

public sealed class NbdCommandLineTests
{
    [Fact]
    public async Task Errors_and_listening_addresses_can_be_printed_as_JSON()
    {
        using StringWriter error = new();
        ParseResult parsed = NbdCommandLine.Build().Parse(["--json", "--conf", "/nonexistent/\"a\".conf"]);
        Assert.Equal(
            1,
            await parsed.InvokeAsync(new InvocationConfiguration { Error = error, ProcessTerminationTimeout = null })
        );
        using JsonDocument printed = JsonDocument.Parse(error.ToString());
        Assert.Equal("CONFIG_UNREADABLE", printed.RootElement.GetProperty("code").GetString());
        ErrorAssert.Mentions(printed.RootElement.GetProperty("message").GetString(), "\"a\".conf");

        Assert.Equal(
            """{"listening":["/run/a.sock","[::1]:10809"]}""",
            NbdCommandLine.FormatReady(["/run/a.sock", "[::1]:10809"])
        );
    }
}
