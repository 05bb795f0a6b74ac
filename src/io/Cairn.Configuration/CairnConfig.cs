using System.Collections.Frozen;
using Cairn.Common;

namespace Cairn.Configuration;

/// <summary>
/// The configuration of one entity. Sources, from lowest to highest precedence: defaults, the file's [global], [TYPE]
/// and [TYPE.ID] sections, the environment (<c>CAIRN_OPTION_NAME</c>), the command line, and the central configuration.
/// All values are validated on load.
/// </summary>
public sealed class CairnConfig
{
    private readonly OptionCatalog _catalog;
    private readonly FrozenDictionary<string, string> _values;
    private readonly IReadOnlyDictionary<string, string> _origins;

    private CairnConfig(
        OptionCatalog catalog,
        string? path,
        EntityName entity,
        IReadOnlyList<MonitorMember> members,
        Dictionary<string, string> values,
        Dictionary<string, string> origins
    )
    {
        _catalog = catalog;
        Path = path;
        Entity = entity;
        InitialMembers = members;
        _values = values.ToFrozenDictionary();
        _origins = origins;
    }

    /// <summary>The absolute path of the configuration file, or null if there is none.</summary>
    public string? Path { get; }

    public EntityName Entity { get; }

    /// <summary>
    /// The monitors defined by [mon.X] sections, sorted by name. They are the initial members of a new cluster.
    /// </summary>
    /// <remarks>Empty in the client library, which does not validate the options of monitors.</remarks>
    public IReadOnlyList<MonitorMember> InitialMembers { get; }

    /// <summary>The OSDs that have a section in the file, which are the OSDs on this host.</summary>
    public IReadOnlyList<EntityName> Osds { get; private init; } = [];

    public Guid Fsid => Guid.Parse(GetText("fsid"));

    public IReadOnlyList<HostPort> MonitorHosts => HostPort.ParseList(GetText("mon_host"));

    public string TlsDirectory => GetText("tls_dir");

    /// <summary>Reads the options of an entity from the file, the environment and the overrides.</summary>
    /// <param name="path">The INI file, or null to use only overrides and defaults.</param>
    /// <param name="entityName">The entity to load options for, such as <c>osd.0</c>.</param>
    /// <param name="overrides">Options that override the values in the file.</param>
    /// <param name="origin">The source of the overrides, for error messages.</param>
    /// <param name="catalog">The options to validate against; by default, those of the client library.</param>
    /// <exception cref="ConfigException">
    /// The file cannot be read, or contains an unknown or malformed entry.
    /// </exception>
    public static CairnConfig Load(
        string? path,
        string entityName,
        IEnumerable<KeyValuePair<string, string>>? overrides = null,
        string origin = "command line",
        OptionCatalog? catalog = null
    )
    {
        catalog ??= OptionCatalog.ForClients;
        if (!EntityName.TryParse(entityName, out EntityName entity))
        {
            throw new ConfigException(
                ErrorCode.InvalidName,
                $"invalid entity name '{entityName}': expected mon.NAME, osd.NUMBER or client.NAME"
            );
        }

        string? fullPath = path is null ? null : System.IO.Path.GetFullPath(path);
        string text = fullPath is null ? "" : ReadFile(fullPath);
        IEnumerable<KeyValuePair<string, string>> environment = ConfigSources.FromEnvironment(catalog);
        return Parse(catalog, text, fullPath, entity, environment, overrides ?? [], origin);
    }

    /// <summary>
    /// Builds an entity's configuration from the text of the file, the environment and the overrides.
    /// </summary>
    internal static CairnConfig Parse(
        OptionCatalog catalog,
        string text,
        string? path,
        EntityName entity,
        IEnumerable<KeyValuePair<string, string>> environment,
        IEnumerable<KeyValuePair<string, string>> overrides,
        string origin = "command line"
    )
    {
        // Each source overrides the ones that were added before it.
        ConfigSources sources = new(catalog, path, entity);
        IReadOnlyList<IniLine> lines = IniParser.Parse(text, path ?? "configuration");
        sources.AddFile(lines);
        sources.Add(environment, "environment");
        sources.Add(overrides, origin);

        // The catalog lists the known options, and the client library's lacks those of monitors, such as mon_addr.
        // Without them the monitors' sections have not been validated, so the members are not parsed from them.
        bool hasMonitorOptions = catalog.Find("mon_addr") is not null;
        IReadOnlyList<MonitorMember> members = hasMonitorOptions ? sources.ParseMonitorMembers(lines) : [];
        return new CairnConfig(catalog, path, entity, members, sources.Values, sources.Origins)
        {
            Osds = FindOsds(lines),
        };
    }

    /// <summary>
    /// Returns a copy with the central configuration from the monitors applied. It overrides all other sources.
    /// </summary>
    /// <exception cref="ConfigException">An option is unknown or malformed.</exception>
    public CairnConfig WithCentralOptions(IEnumerable<KeyValuePair<string, string>> options)
    {
        ConfigSources sources = new(_catalog, Path, Entity, _values, _origins);
        sources.Add(options, "monitors");
        return new CairnConfig(_catalog, Path, Entity, InitialMembers, sources.Values, sources.Origins) { Osds = Osds };
    }

    /// <summary>Whether the option is set, rather than left at its default.</summary>
    public bool IsSet(string name) => _values.ContainsKey(name);

    /// <summary>
    /// Returns the source of the value: <c>FILE:LINE</c>, <c>environment</c>, <c>command line</c>, <c>monitors</c> or
    /// <c>default</c>.
    /// </summary>
    public string GetOrigin(string name) => _origins.GetValueOrDefault(name, "default");

    /// <summary>Returns the value as text, with metavariables such as <c>$name</c> expanded.</summary>
    /// <exception cref="ConfigException">The option has no default and is not set.</exception>
    public string GetText(string name)
    {
        ConfigOption option = _catalog.Find(name)
            ?? throw new ArgumentException($"unknown option '{name}'", nameof(name));
        if (_values.TryGetValue(option.Name, out string? value))
        {
            return value;
        }

        if (option.Default is not null)
        {
            return ConfigSources.ExpandMetavariables(option.Default, Path, Entity);
        }

        string location = Path is null ? "" : $" in {Path}";
        throw new ConfigException(ErrorCode.OptionMissing, $"option '{option.Name}' is not set for {Entity}{location}");
    }

    public long GetInt64(string name) => OptionValueParser.ParseInteger(GetText(name));

    public int GetInt(string name) => checked((int)GetInt64(name));

    public double GetRatio(string name) => OptionValueParser.ParseRatio(GetText(name));

    public bool GetBool(string name) => OptionValueParser.ParseBool(GetText(name));

    public TimeSpan GetDuration(string name) => OptionValueParser.ParseDuration(GetText(name));

    public long GetBytes(string name) => OptionValueParser.ParseBytes(GetText(name));

    public HostPort GetAddress(string name) => HostPort.Parse(GetText(name));

    private static IReadOnlyList<EntityName> FindOsds(IReadOnlyList<IniLine> lines)
    {
        IEnumerable<string> sections = lines.Select(static line => line.Section).Distinct();
        IEnumerable<string> osdSections = sections.Where(static s => s.StartsWith("osd.", StringComparison.Ordinal));
        return [.. osdSections.Select(EntityName.Parse)];
    }

    private static string ReadFile(string path)
    {
        try
        {
            return File.ReadAllText(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new ConfigException(
                ErrorCode.ConfigUnreadable,
                $"cannot read configuration file {path}: {e.Message}",
                e
            );
        }
    }
}
