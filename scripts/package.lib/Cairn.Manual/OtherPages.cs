using Cairn.Admin.Config;

namespace Cairn.Manual;

/// <summary>Generates the man pages that are not derived from a command-line definition.</summary>
internal static class OtherPages
{
    public static string GenerateConfigPage(string version)
    {
        RoffWriter page = new("cairn.conf", 5, version, "configuration file for Cairn daemons and clients");
        page.WriteHeading("Description");
        page.WriteParagraph(
            "The file has a [global] section, sections for each entity type ([mon], [osd], [client]), "
                + "and sections for individual daemons ([osd.3]). "
                + "The most specific section that sets an option takes precedence. "
                + "The file is overridden by environment variables (such as CAIRN_LOG_LEVEL), the command line, "
                + "and the central configuration stored by the monitors; see 'cairn config' in cairn(1). "
                + "In values, $name expands to the daemon's name (osd.3), $id to the part after the dot, "
                + "$host to the host name, and $cluster_dir to the directory that contains this file."
        );
        page.WriteHeading("Options");
        foreach (OptionDescription option in ConfigAdmin.Describe())
        {
            string[] facts =
            [
                option.Default is null or "" ? "No default." : $"Default: {option.Default}.",
                option.Allowed is "" ? "" : $"Allowed: {option.Allowed}.",
            ];
            page.WriteItem(RoffWriter.Bold(option.Name), $"{option.Description} {string.Join(' ', facts)}".TrimEnd());
        }

        page.WriteHeading("See also");
        page.WriteParagraph("cairn(1), cairn-mon(8), cairn-osd(8), cairn-nbd(8)");
        return page.ToString();
    }

    /// <summary>Generates a script's page from its leading comment, which is also what its --help prints.</summary>
    public static string GenerateScriptPage(string path, string name, string version)
    {
        string[] help =
        [
            .. File.ReadLines(path)
                .Skip(1)
                .TakeWhile(static l => l.StartsWith('#'))
                .Select(static l => l.TrimStart('#').TrimEnd()),
        ];
        string firstSentence = help[0].Trim().Split(". ")[0].TrimEnd('.');
        RoffWriter page = new(name, section: 8, version, firstSentence);
        page.WriteHeading("Description");
        page.WriteVerbatim(help);
        page.WriteHeading("See also");
        page.WriteParagraph("cairn(1), cairn.conf(5), /usr/share/doc/cairn/README.md");
        return page.ToString();
    }
}
