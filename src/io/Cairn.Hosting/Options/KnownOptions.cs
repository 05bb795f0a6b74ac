using System.Collections.Frozen;
using System.Globalization;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Monitors;

namespace Cairn.Hosting.Options;

/// <summary>
/// The definitions of all options. To add an option, define it in the file for its daemon; it is then recognized,
/// validated and documented automatically.
/// </summary>
public static partial class KnownOptions
{
    // The bounds of a duration are in seconds, and the bounds of a size are in bytes.
    private const long Hour = 3600;
    private const long Day = 24 * Hour;
    private const long MiB = 1L << 20;
    private const long GiB = 1L << 30;
    private const long TiB = 1L << 40;
    private const long PiB = 1L << 50;

    /// <summary>
    /// The options that require a restart, such as a daemon's addresses and disks. All others can be changed at
    /// runtime.
    /// </summary>
    private static readonly FrozenSet<string> RestartOptions =
    [
        "fsid",
        "mon_host",
        "tls_dir",
        "ms_mode",
        "ms_local_sockets",
        "ms_connect_timeout",
        "ms_tcp_user_timeout",
        "ms_tcp_keepalive_idle",
        "ms_max_connections",
        "ms_max_control_connections",
        "ms_send_queue_bytes",
        "mon_data",
        "mon_addr",
        "mon_raft_addr",
        "mon_client_timeout",
        "mon_disk_timeout",
        "mon_data_avail_min",
        "mon_election_timeout",
        "mon_debug_test_feature_level",
        "osd_data",
        "osd_store_size",
        "osd_store_block",
        "osd_store_separate_files",
        "osd_memory_target",
        "osd_addr",
        "osd_admin_addr",
        "crush_location",
        "osd_heartbeat_interval",
        "osd_heartbeat_grace",
        "osd_op_num_shards",
        "osd_disk_timeout",
        "cluster_network",
        "osd_store_db",
        "osd_io_uring",
        "osd_luks_block",
        "osd_luks_db",
    ];

    /// <summary>
    /// The options that cannot be set centrally. They determine a daemon's cluster, how it is reached, and where its
    /// keys and data are stored.
    /// </summary>
    private static readonly FrozenSet<string> LocalOptions =
    [
        "fsid",
        "tls_dir",
        "ms_mode",
        "osd_data",
        "osd_store_block",
        "osd_store_db",
        "osd_store_separate_files",
        "osd_luks_block",
        "osd_luks_db",
        "osd_addr",
        "osd_admin_addr",
        "ms_max_connections",
        "ms_max_control_connections",
        "ms_connect_timeout",
    ];

    public static OptionCatalog Catalog { get; } = CreateCatalog();

    public static IEnumerable<ConfigOption> All => Catalog.All;

    public static ConfigOption? Find(string name) => Catalog.Find(name);

    /// <summary>Checks that a known option would have an effect in a section of the central configuration.</summary>
    /// <param name="section">"global", "mon", "osd", or the name of a daemon.</param>
    /// <returns>The reason why it would not, or null.</returns>
    public static (ErrorCode Code, string Message)? ValidateSection(ConfigOption option, string section, OsdMap map)
    {
        string? advice = GetSectionAdvice(option, section);
        if (advice is not null)
        {
            return (ErrorCode.OptionMisplaced, $"{option.Name} has no effect in section '{section}'; {advice}");
        }

        // Only a section that names a single daemon can refer to one that does not exist.
        if (!EntityName.TryParse(section, out EntityName daemon))
        {
            return null;
        }

        if (daemon.IsOsd && IsUnknownOsd(daemon, map))
        {
            return (ErrorCode.OsdNotFound, $"{daemon} does not exist; 'cairn osd tree' lists the OSDs");
        }

        if (!daemon.IsOsd && IsUnknownMonitor(daemon, map.Monitors))
        {
            return (ErrorCode.MonitorNotFound, $"{daemon} does not exist; 'cairn mon stat' lists the monitors");
        }

        return null;
    }

    /// <summary>Loads a configuration and validates it against all options, including those of the daemons.</summary>
    /// <inheritdoc cref="CairnConfig.Load"/>
    public static CairnConfig LoadConfig(
        string? path,
        string entityName,
        IEnumerable<KeyValuePair<string, string>>? overrides = null
    )
    {
        string? resolvedPath = path is null ? null : KernelPath.ResolveParents(path);
        return CairnConfig.Load(resolvedPath, entityName, overrides, catalog: Catalog);
    }

    private static OptionCatalog CreateCatalog()
    {
        ConfigOption[] options =
        [
            .. OptionCatalog.DefineCommonOptions(),
            .. DefineMonitorOptions().Select(static o => o with { UsedBy = EntityType.Monitor }),
            .. DefineOsdOptions().Select(static o => o with { UsedBy = EntityType.Osd }),
            .. OptionCatalog.DefineClientOptions().Select(static o => o with { UsedBy = EntityType.Client }),
        ];
        return new OptionCatalog(options.Select(ApplyRestrictions));
    }

    private static ConfigOption ApplyRestrictions(ConfigOption option) =>
        option with
        {
            RequiresRestart = RestartOptions.Contains(option.Name),
            IsLocal = LocalOptions.Contains(option.Name),
        };

    /// <summary>Returns where to set an option instead, or null if it has an effect in this section.</summary>
    private static string? GetSectionAdvice(ConfigOption option, string section)
    {
        // An option that several types of entity read has an effect in any section.
        if (option.UsedBy is null)
        {
            return null;
        }

        // A section is named TYPE or TYPE.ID. The EntityName is created only to get the type's spelling, such as "osd".
        string readerType = new EntityName(option.UsedBy.Value, "").TypeName;
        string sectionType = section.Split('.')[0];
        if (sectionType == readerType)
        {
            return null;
        }

        // A client's option has no effect in the central configuration, even in its global section.
        if (option.UsedBy == EntityType.Client)
        {
            return "set it in the [client] section of the configuration file on the client's host";
        }

        return sectionType == "global" ? null : $"set it in section '{readerType}'";
    }

    private static bool IsUnknownOsd(EntityName osd, OsdMap map)
    {
        OsdId id = new(int.Parse(osd.Id, CultureInfo.InvariantCulture));
        return map.GetOsd(id) is null;
    }

    private static bool IsUnknownMonitor(EntityName monitor, MonitorMap monitors)
    {
        // While the monitors are still defined by the configuration files, the map does not list them.
        if (monitors.Version == 0)
        {
            return false;
        }

        return monitors.FindMember(monitor.Id) is null && monitors.FindJoining(monitor.Id) is null;
    }
}
