using System.Text;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Architecture.Tests.Documents;

/// <summary>Generates docs/options.md from the option table, and verifies that the page is up to date.</summary>
public sealed class OptionsPageTests
{
    private const string Preamble = """
        # Configuration options

        This page lists all options, as `cairn config help` prints them. To regenerate it, run
        `CAIRN_REWRITE_DOCS=1 scripts/test Architecture`.

        Set options in `/etc/cairn/cairn.conf`, in the section to which they apply: `[global]`, `[mon]`, `[osd]`, `[client]`, or the
        section of a single daemon, such as `[osd.3]`. The most specific section takes precedence. Environment variables
        (such as `CAIRN_LOG_LEVEL`) override the file, and the command line (`--set`) overrides both.

        The central configuration, which the monitors store, overrides all other sources. It applies to daemons but not to clients. To
        change it, use a command such as `cairn config set osd osd_max_backfills 2`. Running daemons apply the change within seconds,
        except for options that require a restart, such as addresses and disks. `cairn config show osd.3` shows a daemon's effective
        values, the source of each value, and the changes that are waiting for a restart.

        Write durations as `5s`, `10m` or `1w`, and sizes as `64MiB`. In paths, `$name` expands to the daemon's name (`osd.3`), `$id` to
        the part after the dot, `$host` to the host name, and `$cluster_dir` to the directory that contains the configuration file. An
        unknown option or an out-of-range value causes an error that identifies the file and line.

        """;

    private static readonly (string Title, Func<string, bool> Has)[] Groups =
    [
        ("Global options", static n => !IsMonitorOption(n) && !IsOsdOption(n) && !IsClientOption(n)),
        ("Monitors", IsMonitorOption),
        ("OSDs", IsOsdOption),
        ("Clients", IsClientOption),
    ];

    [Fact]
    public void The_options_page_matches_the_option_table()
    {
        StringBuilder page = new(Preamble);
        foreach ((string title, Func<string, bool> has) in Groups)
        {
            page.Append("\n## ")
                .Append(title)
                .Append("\n\n| Option | Default | Allowed values | Description |\n|---|---|---|---|\n");
            foreach (ConfigOption option in KnownOptions.All.Where(o => has(o.Name)))
            {
                string allowed =
                    option.Choices.Count > 0
                        ? string.Join(", ", option.Choices)
                        : OptionValueParser.FormatRange(option);
                string value = option.Default is { Length: > 0 } text ? $"`{text}`" : "";
                page.Append("| `")
                    .Append(option.Name)
                    .Append("` | ")
                    .Append(value)
                    .Append(" | ")
                    .Append(allowed)
                    .Append(" | ")
                    .Append(option.Doc.Replace("|", "\\|", StringComparison.Ordinal))
                    .Append(" |\n");
            }
        }

        string path = Path.Combine(ProjectFile.Root, "docs/options.md");
        string expected = page.ToString();
        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_DOCS") == "1")
        {
            File.WriteAllText(path, expected);
        }

        Assert.Equal(expected, File.ReadAllText(path));
    }

    private static bool IsMonitorOption(string name) =>
        name.StartsWith("mon_", StringComparison.Ordinal) && name != "mon_host"
        || name.StartsWith("osd_pool_default", StringComparison.Ordinal)
        || name is "balancer_mode" or "balancer_interval" or "target_max_misplaced_ratio" or "upmap_max_deviation";

    private static bool IsOsdOption(string name) =>
        name.StartsWith("osd_", StringComparison.Ordinal) && !IsMonitorOption(name)
        || name is "crush_location" or "cluster_network";

    private static bool IsClientOption(string name) =>
        name.StartsWith("rados_", StringComparison.Ordinal)
        || name.StartsWith("objecter_", StringComparison.Ordinal)
        || name == "client_mount_timeout";
}
