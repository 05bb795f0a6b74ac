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
        ValidateFile(lines);

        // The more specific sections come later, so that their values override those of the general ones.
        string[] sections = ["global", entity.TypeName, entity.ToString()];
        foreach (string section in sections)
        {
            foreach (IniLine line in lines.Where(l => l.Section == section))
            {
                Set(line.Name, line.Value, $"{path}:{line.LineNumber}");
            }
        }
    }

    /// <summary>Validates and adds options. They override the values that were added before.</summary>
    public void Add(IEnumerable<KeyValuePair<string, string>> options, string origin)
    {
        foreach ((string name, string value) in options)
        {
            string normalized = OptionCatalog.NormalizeName(name);
            Validate(normalized, value, origin);
            Set(normalized, value, origin);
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
            if (!name.StartsWith(EnvironmentPrefix, StringComparison.Ordinal))
            {
                continue;
            }

            string optionName = name[EnvironmentPrefix.Length..].ToLowerInvariant();
            ConfigOption? option = catalog.Find(optionName);
            if (option is not null)
            {
                yield return new(option.Name, (string)variable.Value!);
            }
        }
    }

    /// <summary>Returns the monitors that have a [mon.NAME] section, sorted by name.</summary>
    public IReadOnlyList<MonitorMember> ParseMonitorMembers(IReadOnlyList<IniLine> lines)
    {
        IEnumerable<IGrouping<string, IniLine>> sections = lines
            .Where(line => line.Section.StartsWith("mon.", StringComparison.Ordinal))
            .GroupBy(line => line.Section)
            .OrderBy(section => section.Key, StringComparer.Ordinal);

        List<MonitorMember> members = [];
        foreach (IGrouping<string, IniLine> section in sections)
        {
            EntityName monitor = EntityName.Parse(section.Key);
            HostPort address = ParseRequiredAddress(section, "mon_addr", monitor);
            HostPort raftAddress = ParseRequiredAddress(section, "mon_raft_addr", monitor);
            members.Add(new MonitorMember(monitor.Id, address, raftAddress));
        }

        return members;
    }

    /// <summary>
    /// Expands <c>$id</c>, <c>$name</c>, <c>$type</c>, <c>$host</c> and <c>$cluster_dir</c> (the directory of the
    /// configuration file).
    /// </summary>
    public static string ExpandMetavariables(string value, string? path, EntityName entity)
    {
        if (!value.Contains('$', StringComparison.Ordinal))
        {
            return value;
        }

        string? clusterDirectory = path is null ? Directory.GetCurrentDirectory() : Path.GetDirectoryName(path);
        return value
            .Replace("$cluster_dir", clusterDirectory, StringComparison.Ordinal)
            .Replace("$name", entity.ToString(), StringComparison.Ordinal)
            .Replace("$type", entity.TypeName, StringComparison.Ordinal)
            .Replace("$host", Environment.MachineName, StringComparison.Ordinal)
            .Replace("$id", entity.Id, StringComparison.Ordinal);
    }

    private HostPort ParseRequiredAddress(IGrouping<string, IniLine> section, string option, EntityName monitor)
    {
        foreach (IniLine line in section)
        {
            if (line.Name == option)
            {
                return HostPort.Parse(ExpandMetavariables(line.Value, path, monitor));
            }
        }

        throw new ConfigException(
            ErrorCode.OptionMissing,
            $"{path}: section [{section.Key}] is missing the required option '{option}'"
        );
    }

    /// <summary>Checks that every option is valid, is in a permitted section, and is set only once there.</summary>
    private void ValidateFile(IReadOnlyList<IniLine> lines)
    {
        Dictionary<(string Section, string Name), int> firstLineNumbers = [];
        foreach (IniLine line in lines)
        {
            string where = $"{path}:{line.LineNumber}";
            ConfigOption? option = Validate(line.Name, line.Value, where);

            // Null means that the option belongs to another program, which will check it.
            if (option is null)
            {
                continue;
            }

            RequirePermittedSection(option, line.Section, where);

            if (firstLineNumbers.TryGetValue((line.Section, option.Name), out int firstLine))
            {
                throw new ConfigException(
                    ErrorCode.ConfigSyntax,
                    $"{where}: option '{option.Name}' is set twice in [{line.Section}] (first on line {firstLine})"
                );
            }

            firstLineNumbers.Add((line.Section, option.Name), line.LineNumber);
        }
    }

    /// <summary>Refuses a per-daemon option in a section that applies to several daemons.</summary>
    private static void RequirePermittedSection(ConfigOption option, string section, string where)
    {
        // A daemon's section is named TYPE.ID, unlike [global] or [osd].
        bool isDaemonSection = section.Contains('.', StringComparison.Ordinal);
        if (option.PerDaemon && !isDaemonSection)
        {
            throw new ConfigException(
                ErrorCode.OptionMisplaced,
                $"{where}: option '{option.Name}' must be set in a daemon-specific section such as [mon.a], "
                    + $"not in [{section}]"
            );
        }
    }

    private void Set(string name, string value, string origin)
    {
        Values[name] = ExpandMetavariables(value, path, entity);
        Origins[name] = origin;
    }

    /// <summary>Checks that the option exists and that the value is valid for it.</summary>
    /// <returns>The option, or null if it belongs to another program and is therefore not checked.</returns>
    private ConfigOption? Validate(string name, string value, string where)
    {
        ConfigOption? option = catalog.Find(name);
        if (option is null)
        {
            // A name that is close to a known one is treated as a typo, even if it has another program's prefix.
            string suggestion = catalog.FormatSuggestion(name);
            if (catalog.HasIgnoredPrefix(name) && suggestion.Length == 0)
            {
                return null;
            }

            throw new ConfigException(ErrorCode.OptionUnknown, $"{where}: unknown option '{name}'{suggestion}");
        }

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
