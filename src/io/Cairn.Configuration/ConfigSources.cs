using System.Collections;
using Cairn.Common;

namespace Cairn.Configuration;

/// <summary>
/// Collects the option values of one entity from all sources and validates each value where it is set.
/// </summary>
internal sealed class ConfigSources(OptionCatalog catalog, string? path, EntityName entity)
{
    private const string EnvironmentPrefix = "CAIRN_";

    public ConfigSources(
        OptionCatalog catalog,
        string? path,
        EntityName entity,
        IEnumerable<KeyValuePair<string, string>> values,
        IEnumerable<KeyValuePair<string, string>> origins
    )
        : this(catalog, path, entity)
    {
        Values = new Dictionary<string, string>(values);
        Origins = new Dictionary<string, string>(origins);
    }

    public Dictionary<string, string> Values { get; } = [];

    public Dictionary<string, string> Origins { get; } = [];

    /// <summary>
    /// Adds the file's options. Every line is validated, including the sections of other daemons, so that errors are
    /// found before those daemons start.
    /// </summary>
    public void AddFile(IReadOnlyList<IniLine> lines)
    {
        Dictionary<(string Section, string Name), int> seen = [];
        foreach (IniLine line in lines)
        {
            string where = $"{path}:{line.LineNumber}";
            if (Validate(line.Name, line.Value, where) is not { } option)
            {
                continue;
            }

            if (option.PerDaemon && !line.Section.Contains('.', StringComparison.Ordinal))
            {
                throw new ConfigException(
                    ErrorCode.OptionMisplaced,
                    $"{where}: option '{option.Name}' must be set in a daemon-specific section such as [mon.a], not in [{line.Section}]"
                );
            }

            if (!seen.TryAdd((line.Section, option.Name), line.LineNumber))
            {
                throw new ConfigException(
                    ErrorCode.ConfigSyntax,
                    $"{where}: option '{option.Name}' is set twice in [{line.Section}] (first on line "
                        + $"{seen[(line.Section, option.Name)]})"
                );
            }
        }

        foreach (string section in (string[])["global", entity.TypeName, entity.ToString()])
        {
            foreach (IniLine line in lines.Where(l => l.Section == section))
            {
                Set(line.Name, line.Value, $"{path}:{line.LineNumber}");
            }
        }
    }

    public void Add(IEnumerable<KeyValuePair<string, string>> options, string origin)
    {
        foreach ((string name, string value) in options)
        {
            Validate(OptionCatalog.NormalizeName(name), value, origin);
            Set(OptionCatalog.NormalizeName(name), value, origin);
        }
    }

    /// <summary>
    /// Returns the environment variables that name an option. Others with the same prefix, such as CAIRN_CONF, are
    /// ignored.
    /// </summary>
    public static IEnumerable<KeyValuePair<string, string>> FromEnvironment(OptionCatalog catalog)
    {
        foreach (DictionaryEntry variable in Environment.GetEnvironmentVariables())
        {
            string name = (string)variable.Key;
            if (
                name.StartsWith(EnvironmentPrefix, StringComparison.Ordinal)
                && catalog.Find(name[EnvironmentPrefix.Length..].ToLowerInvariant()) is { } option
            )
            {
                yield return new(option.Name, (string)variable.Value!);
            }
        }
    }

    public IReadOnlyList<MonitorMember> ParseMonitorMembers(IReadOnlyList<IniLine> lines)
    {
        List<MonitorMember> members = [];
        foreach (
            var section in lines
                .Where(l => l.Section.StartsWith("mon.", StringComparison.Ordinal))
                .GroupBy(l => l.Section)
                .OrderBy(g => g.Key, StringComparer.Ordinal)
        )
        {
            EntityName monitor = EntityName.Parse(section.Key);
            HostPort GetAddress(string option) =>
                HostPort.Parse(
                    ExpandMetavariables(
                        section.FirstOrDefault(l => l.Name == option) is { Name: not null } line
                            ? line.Value
                            : throw new ConfigException(
                                ErrorCode.OptionMissing,
                                $"{path}: section [{section.Key}] is missing the required option '{option}'"
                            ),
                        path,
                        monitor
                    )
                );
            members.Add(new MonitorMember(monitor.Id, GetAddress("mon_addr"), GetAddress("mon_raft_addr")));
        }

        return members;
    }

    /// <summary>
    /// Expands <c>$id</c>, <c>$name</c>, <c>$type</c>, <c>$host</c> and <c>$cluster_dir</c> (the directory of the
    /// configuration file).
    /// </summary>
    public static string ExpandMetavariables(string value, string? path, EntityName entity) =>
        !value.Contains('$', StringComparison.Ordinal)
            ? value
            : value
                .Replace(
                    "$cluster_dir",
                    path is null ? Directory.GetCurrentDirectory() : Path.GetDirectoryName(path),
                    StringComparison.Ordinal
                )
                .Replace("$name", entity.ToString(), StringComparison.Ordinal)
                .Replace("$type", entity.TypeName, StringComparison.Ordinal)
                .Replace("$host", Environment.MachineName, StringComparison.Ordinal)
                .Replace("$id", entity.Id, StringComparison.Ordinal);

    private void Set(string name, string value, string origin)
    {
        Values[name] = ExpandMetavariables(value, path, entity);
        Origins[name] = origin;
    }

    /// <returns>
    /// Null for an option of another program. A near miss of a known name is treated as a typo instead.
    /// </returns>
    private ConfigOption? Validate(string name, string value, string where)
    {
        if (catalog.Find(name) is null && catalog.HasIgnoredPrefix(name) && catalog.FormatSuggestion(name) is "")
        {
            return null;
        }

        ConfigOption option = catalog.Find(name)
            ?? throw new ConfigException(
                ErrorCode.OptionUnknown,
                $"{where}: unknown option '{name}'{catalog.FormatSuggestion(name)}"
            );
        try
        {
            string expanded = ExpandMetavariables(value, path, entity);
            OptionValueParser.Validate(option, expanded);
            return option;
        }
        catch (FormatException e)
        {
            throw new ConfigException(
                ErrorCode.OptionInvalid,
                $"{where}: invalid value '{value}' for option '{name}': {e.Message}",
                e
            );
        }
    }
}
