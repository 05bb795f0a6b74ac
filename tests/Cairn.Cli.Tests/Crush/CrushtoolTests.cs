using System.Text.Json;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Binary;

namespace Cairn.Cli.Tests.Crush;

/// <summary>
/// Compares with golden output from <c>crushtool --test</c> of Ceph 16.2.15. The first line of each file in
/// <c>Golden</c> gives the map and the options. The map was compiled with <c>crushtool -c</c> first.
/// </summary>
public sealed class CrushtoolTests
{
    private static readonly string Golden = Path.Combine(AppContext.BaseDirectory, "Crush", "Golden");

    public static TheoryData<string> Runs =>
        [
            .. Directory
                .GetFiles(Golden, "*.txt")
                .Select(f => Path.GetFileNameWithoutExtension(f))
                .Order(StringComparer.Ordinal),
        ];

    [Theory]
    [MemberData(nameof(Runs))]
    public async Task Crush_test_matches_crushtool_for_a_text_map(string run)
    {
        (string map, string[] options, string expected) = Read(run);
        Assert.Equal(expected, await TestAsync(map, options));
    }

    [Theory]
    [MemberData(nameof(Runs))]
    public async Task Crush_test_matches_crushtool_for_a_compiled_map(string run)
    {
        (string map, string[] options, string expected) = Read(run);
        using TestDirectory directory = new();
        string compiled = Path.Combine(directory.Path, "compiled");
        Assert.Equal(
            ExitCode.Success,
            await CommandLine.RunAsync(
                ["crush", "compile", map, "--binary", "-o", compiled],
                TextWriter.Null,
                TextWriter.Null
            )
        );
        Assert.True(
            CrushBinary.IsBinary(await File.ReadAllBytesAsync(compiled, TestContext.Current.CancellationToken))
        );
        Assert.Equal(expected, await TestAsync(compiled, options));
    }

    [Fact]
    public async Task Crush_compare_estimates_bytes_and_time()
    {
        using TestDirectory directory = new();
        string before = Path.Combine(directory.Path, "before");
        string after = Path.Combine(directory.Path, "after");
        Assert.Equal(
            ExitCode.Success,
            await CommandLine.RunAsync(
                ["crush", "build", "--num-osds", "8", "host", "straw2", "1", "root", "straw2", "0", "-o", before],
                TextWriter.Null,
                TextWriter.Null
            )
        );
        Assert.Equal(
            ExitCode.Success,
            await CommandLine.RunAsync(
                ["crush", "build", "--num-osds", "16", "host", "straw2", "1", "root", "straw2", "0", "-o", after],
                TextWriter.Null,
                TextWriter.Null
            )
        );
        using StringWriter output = new();
        using StringWriter error = new();
        string[] line = ["crush", "compare", before, after, "--num-rep", "1", "--bytes", "1TiB", "--rate", "100MiB"];
        Assert.Equal(ExitCode.Success, await CommandLine.RunAsync(line, output, error));
        string[] lines = output.ToString().Split(Environment.NewLine);
        Assert.StartsWith("ideal           50.0000%", lines[0], StringComparison.Ordinal);
        double share =
            double.Parse(
                lines[1].Split(' ', StringSplitOptions.RemoveEmptyEntries)[1].TrimEnd('%'),
                System.Globalization.CultureInfo.InvariantCulture
            ) / 100;
        Assert.InRange(share, 0.49, 0.51);
        Assert.Equal(
            FormattableString.Invariant($"{share * 1024:N0}"),
            lines[4].Split(' ', StringSplitOptions.RemoveEmptyEntries)[1].Split('.')[0],
            StringComparer.Ordinal
        );
        Assert.StartsWith("time            01:2", lines[5], StringComparison.Ordinal);

        using StringWriter json = new();
        Assert.Equal(ExitCode.Success, await CommandLine.RunAsync([.. line, "--format", "json"], json, error));
        using JsonDocument compared = JsonDocument.Parse(json.ToString());
        Assert.Equal(0.5, compared.RootElement.GetProperty("movement").GetProperty("ideal").GetDouble(), 4);
        Assert.Equal(share, compared.RootElement.GetProperty("moved_bytes").GetInt64() / (double)(1L << 40), 3);
    }

    [Fact]
    public async Task Crush_tree_supports_plain_and_JSON_output()
    {
        using TestDirectory directory = new();
        string map = Path.Combine(directory.Path, "map");
        Assert.Equal(
            ExitCode.Success,
            await CommandLine.RunAsync(
                ["crush", "build", "--num-osds", "1", "host", "straw2", "0", "-o", map],
                TextWriter.Null,
                TextWriter.Null
            )
        );
        using StringWriter plain = new();
        using StringWriter json = new();
        await CommandLine.RunAsync(["crush", "tree", map], plain, TextWriter.Null);
        await CommandLine.RunAsync(["crush", "tree", map, "--format", "json"], json, TextWriter.Null);
        Assert.Equal(
            ["-1", "-", "1.00000", "host", "host"],
            plain.ToString().Split('\n')[1].Split(' ', StringSplitOptions.RemoveEmptyEntries)
        );
        Assert.Equal(
            """[{"id":-1,"name":"host","type":"host","depth":0,"weight":1,"class":null},"""
                + """{"id":0,"name":"osd.0","type":"osd","depth":1,"weight":1,"class":null}]""",
            json.ToString().Trim()
        );
    }

    private static (string Map, string[] Options, string Expected) Read(string run)
    {
        string text = File.ReadAllText(Path.Combine(Golden, run + ".txt"));
        int end = text.IndexOf('\n', StringComparison.Ordinal);
        string[] first = text[..end].Split(' ');
        return (Path.Combine(Golden, first[0]), first[1..], text[(end + 1)..]);
    }

    private static async Task<string> TestAsync(string map, string[] options)
    {
        using StringWriter output = new();
        using StringWriter error = new();
        int code = await CommandLine.RunAsync(["crush", "test", "-i", map, .. options], output, error);
        Assert.True(code == ExitCode.Success, error.ToString());
        return output.ToString();
    }
}
