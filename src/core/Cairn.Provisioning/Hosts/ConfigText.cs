using System.Globalization;

namespace Cairn.Provisioning.Hosts;

/// <summary>The text of cairn.conf. An edit keeps the other sections as they are, with their comments.</summary>
public sealed record ConfigText(string Text)
{
    /// <summary>The ID of the cluster, or an empty one if the file has no valid ID.</summary>
    public Guid Fsid => Guid.TryParse(GetOption("global", "fsid"), out Guid fsid) ? fsid : Guid.Empty;

    /// <summary>The endpoints in <c>mon_host</c>.</summary>
    public string[] MonitorEndpoints =>
        (GetOption("global", "mon_host") ?? "").Split([',', ' '], StringSplitOptions.RemoveEmptyEntries);

    public bool HasSection(string name) => ReadLines().Any(line => line.Section == name);

    public string? GetOption(string section, string name) =>
        ReadLines().LastOrDefault(line => line.Section == section && line.Option?.Name == name)?.Option!.Value;

    /// <summary>Lists the OSDs that have a section.</summary>
    public IEnumerable<int> ListOsds()
    {
        foreach (string name in ListDaemons("osd"))
        {
            if (int.TryParse(name, CultureInfo.InvariantCulture, out int id))
            {
                yield return id;
            }
        }
    }

    /// <summary>Lists the monitors that have a section.</summary>
    public IEnumerable<string> ListMonitors() => ListDaemons("mon");

    public bool IsEncryptedOsd(int id) => !string.IsNullOrEmpty(GetOption($"osd.{id}", "osd_luks_block"));

    public ConfigText WithoutSection(string name) =>
        Join(ReadLines().Where(line => line.Section != name).Select(static line => line.Text));

    /// <summary>Replaces a section. A second one would duplicate options, which stops all daemons on the host.</summary>
    public ConfigText WithSection(string name, IEnumerable<ConfigEntry> options)
    {
        IEnumerable<string> lines = options.Select(static option => $"{option.Name} = {option.Value}");
        return Join([WithoutSection(name).Text, $"[{name}]", .. lines]);
    }

    public ConfigText WithoutOptions(string section, IEnumerable<string> names)
    {
        bool IsRemoved(Line line) => line.Section == section && names.Contains(line.Option?.Name);
        return Join(ReadLines().Where(line => !IsRemoved(line)).Select(static line => line.Text));
    }

    /// <summary>Sets options in a section, which is added if necessary. Its other lines are kept.</summary>
    public ConfigText WithOptions(string section, IEnumerable<ConfigEntry> options)
    {
        if (!HasSection(section))
        {
            return WithSection(section, options);
        }

        List<Line> lines = [.. WithoutOptions(section, options.Select(static option => option.Name)).ReadLines()];
        int last = lines.FindLastIndex(line => line.Section == section && StripComment(line.Text).Trim().Length > 0);
        List<string> texts = [.. lines.Select(static line => line.Text)];
        texts.InsertRange(last + 1, options.Select(static option => $"{option.Name} = {option.Value}"));
        return Join(texts);
    }

    /// <summary>Returns the host in the <c>crush_location</c> of an OSD's section, if there is one.</summary>
    public string? GetCrushHost(int osd)
    {
        const string Prefix = "host=";
        string[] buckets = (GetOption($"osd.{osd}", "crush_location") ?? "").Split([' ', ',', ';']);
        string? host = buckets.FirstOrDefault(static bucket => bucket.StartsWith(Prefix, StringComparison.Ordinal));
        return host?[Prefix.Length..];
    }

    /// <summary>Adds an endpoint to <c>mon_host</c>, unless it is listed there.</summary>
    public ConfigText WithMonitorEndpoint(string endpoint)
    {
        if (MonitorEndpoints.Contains(endpoint))
        {
            return this;
        }

        string extended = $"mon_host = {string.Join(',', MonitorEndpoints)},{endpoint}";
        return Join(ReadLines().Select(line => IsMonitorList(line) ? extended : line.Text));

        static bool IsMonitorList(Line line) => line.Section == "global" && line.Option?.Name == "mon_host";
    }

    /// <summary>Removes a comment, which begins with a word that starts with '#' or ';'.</summary>
    internal static string StripComment(string line)
    {
        for (int i = 0; i < line.Length; i++)
        {
            if (line[i] is '#' or ';' && (i == 0 || char.IsWhiteSpace(line[i - 1])))
            {
                return line[..i];
            }
        }

        return line;
    }

    private static ConfigText Join(IEnumerable<string> lines) => new(string.Join('\n', lines).TrimEnd('\n') + "\n");

    private IEnumerable<string> ListDaemons(string type)
    {
        string prefix = $"{type}.";
        IEnumerable<string> sections = ReadLines().Select(static line => line.Section).Distinct();
        return sections
            .Where(name => name.StartsWith(prefix, StringComparison.Ordinal))
            .Select(name => name[prefix.Length..]);
    }

    private IEnumerable<Line> ReadLines()
    {
        string section = "";
        foreach (string text in Text.Split('\n'))
        {
            string content = StripComment(text).Trim();
            if (content.StartsWith('['))
            {
                section = content.Trim('[', ']').Trim();
            }

            yield return new Line(text, section, ParseOption(content));
        }
    }

    private static ConfigEntry? ParseOption(string content)
    {
        if (content.Split('=', 2, StringSplitOptions.TrimEntries) is not [string name, string value])
        {
            return null;
        }

        return new ConfigEntry(name.Replace(' ', '_').Replace('-', '_'), value.Trim('"'));
    }

    private sealed record Line(string Text, string Section, ConfigEntry? Option);
}

/// <summary>An option of the configuration file.</summary>
public sealed record ConfigEntry(string Name, string Value);
