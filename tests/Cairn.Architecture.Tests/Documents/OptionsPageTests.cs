using System.Text;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Architecture.Tests.Documents;

/// <summary>docs/options.md is written by this test, and held to the options by it.</summary>
public sealed class OptionsPageTests
{
    private const string Top = """
        # Options

        All options, as `cairn config help` prints them. A test makes this page: `CAIRN_REWRITE_DOCS=1 scripts/test Architecture`.

        An option stands in `/etc/cairn/cairn.conf`, in the section of those whom it is for: `[global]`, `[mon]`, `[osd]`, `[client]`,
        or that of one daemon, such as `[osd.3]`. The most special section counts. Environment variables (`CAIRN_LOG_LEVEL`) rule over
        the file, the command line (`--set`) over these, and over everything what the monitors keep for daemons (not for clients):
        `cairn config set osd osd_max_backfills 2`. Daemons that run obey that within seconds, unless the option says where a daemon is, or
        what it is made of. `cairn config show osd.3` tells by what a daemon goes, from where that is, and what waits for a restart.

        Times are written as `5s`, `10m` or `1w`, sizes as `64MiB`. In paths `$name` is the daemon (`osd.3`), `$id` what follows the dot
        in it, `$host` the host, and `$cluster_dir` the folder of the file. An unknown name, or a value out of range, is an error that
        names file and line.

        """;

    private static readonly (string Title, Func<string, bool> Has)[] s_groups =
    [
        ("The cluster, and everybody in it", static n => !IsOfMonitors(n) && !IsOfOsds(n) && !IsOfClients(n)),
        ("Monitors", IsOfMonitors),
        ("OSDs", IsOfOsds),
        ("Clients", IsOfClients),
    ];

    [Fact]
    public void The_page_of_options_says_what_the_options_are()
    {
        StringBuilder page = new(Top);
        foreach ((string title, Func<string, bool> has) in s_groups)
        {
            page.Append("\n## ").Append(title).Append("\n\n| option | default | allowed | meaning |\n|---|---|---|---|\n");
            foreach (ConfigOption option in KnownOptions.All.Where(o => has(o.Name)))
            {
                string allowed = option.Choices.Count > 0 ? string.Join(", ", option.Choices) : OptionValue.RangeOf(option);
                string value = option.Default is { Length: > 0 } text ? $"`{text}`" : "";
                page.Append("| `").Append(option.Name).Append("` | ").Append(value).Append(" | ").Append(allowed).Append(" | ")
                    .Append(option.Doc.Replace("|", "\\|", StringComparison.Ordinal)).Append(" |\n");
            }
        }

        string path = Path.Combine(ProjectFile.Root, "docs/options.md");
        string wanted = page.ToString();
        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_DOCS") == "1")
        {
            File.WriteAllText(path, wanted);
        }

        Assert.Equal(wanted, File.ReadAllText(path));
    }

    private static bool IsOfMonitors(string name) =>
        name.StartsWith("mon_", StringComparison.Ordinal) && name != "mon_host"
        || name.StartsWith("osd_pool_default", StringComparison.Ordinal)
        || name is "balancer_mode" or "balancer_interval" or "target_max_misplaced_ratio" or "upmap_max_deviation";

    private static bool IsOfOsds(string name) =>
        name.StartsWith("osd_", StringComparison.Ordinal) && !IsOfMonitors(name) || name is "crush_location" or "cluster_network";

    private static bool IsOfClients(string name) =>
        name.StartsWith("rados_", StringComparison.Ordinal) || name.StartsWith("objecter_", StringComparison.Ordinal)
            || name == "client_mount_timeout";
}
