using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using Cairn.Cli.Shell;
using Cairn.Web.Actions;

namespace Cairn.Cli.Tests.Web;

/// <summary>
/// Passes the command lines that the console shows through a real shell, and then to the real parser.
/// </summary>
public sealed class ConsoleActionTests
{
    public static TheoryData<string> Actions => [.. ActionCatalog.All.Select(static action => action.Id)];

    [Theory]
    [MemberData(nameof(Actions))]
    public async Task The_equivalent_command_is_valid(string id)
    {
        ConsoleAction action = GetAction(id);
        string GetValue(string key) =>
            key switch
            {
                "volume" or "new" => "vms/db",
                "snapshot" => "vms/db@one",
                "erasure" => "4+2",
                "ttl" => "1h",
                "mon" => "profile viewer",
                _ => "3",
            };
        ParseResult parsed = CommandLine.Root.Parse(await SplitAsync(action, GetValue));
        Assert.Empty(parsed.Errors);
        Assert.DoesNotContain(parsed.Tokens, static token =>
            token is { Type: System.CommandLine.Parsing.TokenType.Argument, Value: ['-', ..] }
        );
    }

    [Theory]
    [InlineData("$(reboot) `id` 'a' \"b\" ; * ~ #")]
    [InlineData("--reuse-name")]
    public async Task A_hostile_name_stays_one_value(string name)
    {
        ParseResult parsed = CommandLine.Root.Parse(
            await SplitAsync(GetAction("s3-user-create"), key => key == "user" ? name : "-x y")
        );
        Assert.Equal(
            (name, "-x y", false),
            (parsed.GetValue<string>("user"), parsed.GetValue<string>("--email"), parsed.GetValue<bool>("--reuse-name"))
        );
    }

    private static async Task<string[]> SplitAsync(ConsoleAction action, Func<string, string> getValue)
    {
        ActionArguments arguments = new(
            action,
            action.Fields.ToDictionary(
                static field => field.Key,
                field =>
                    field.Kind switch
                    {
                        FieldKind.Flag => JsonSerializer.SerializeToElement(true),
                        FieldKind.List => JsonSerializer.SerializeToElement(new[] { getValue(field.Key) }),
                        _ => JsonSerializer.SerializeToElement(getValue(field.Key)),
                    }
            )
        );
        using Process shell = Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", $"printf '%s\\n' {arguments.FormatCommand()}"])
            {
                RedirectStandardOutput = true,
            }
        )!;
        return (await shell.StandardOutput.ReadToEndAsync()).TrimEnd('\n').Split('\n');
    }

    private static ConsoleAction GetAction(string id) => ActionCatalog.All.Single(action => action.Id == id);
}
