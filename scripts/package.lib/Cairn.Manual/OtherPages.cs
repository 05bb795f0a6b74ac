using Cairn.Cli.Config;
using Cairn.Hosting.Options;

namespace Cairn.Manual;

/// <summary>Pages of what has no command table.</summary>
internal static class OtherPages
{
    public static string Configuration(string version)
    {
        Roff page = new("cairn.conf", 5, version, "configuration of Cairn's daemons and clients");
        page.Heading("Description");
        page.Paragraph(
            "Sections are [global], those of a kind ([mon], [osd], [client]) and those of one daemon ([osd.3]); "
            + "the last of them that has an option holds. "
            + "Above the file stand variables (CAIRN_LOG_LEVEL), the command line, and what the monitors keep for all: "
            + "see 'cairn config' in cairn(1). "
            + "In values $name is a daemon's name (osd.3), $id what follows the dot in it, $host this host, "
            + "and $cluster_dir the folder of this file.");
        page.Heading("Options");
        foreach (OptionView option in KnownOptions.All.Select(OptionView.Of))
        {
            string[] facts =
            [
                option.Default is null or "" ? "No default." : $"Default: {option.Default}.",
                option.Allowed is "" ? "" : $"Allowed: {option.Allowed}.",
            ];
            page.Item(Roff.Bold(option.Name), $"{option.Description} {string.Join(' ', facts)}".TrimEnd());
        }

        page.Heading("See also");
        page.Paragraph("cairn(1), cairn-mon(8), cairn-osd(8), cairn-nbd(8)");
        return page.ToString();
    }

    /// <summary>A script's page has what its --help prints: the comment at its beginning.</summary>
    public static string Script(string path, string name, string version)
    {
        string[] help =
        [
            .. File.ReadLines(path).Skip(1).TakeWhile(static l => l.StartsWith('#')).Select(static l => l.TrimStart('#').TrimEnd()),
        ];
        Roff page = new(name, 8, version, help[0].Trim().Split(". ")[0].TrimEnd('.'));
        page.Heading("Description");
        page.Verbatim(help);
        page.Heading("See also");
        page.Paragraph("cairn(1), cairn.conf(5), /usr/share/doc/cairn/README.md");
        return page.ToString();
    }
}
