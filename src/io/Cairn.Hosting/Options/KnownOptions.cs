using System.Collections.Frozen;
using System.Globalization;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps;

namespace Cairn.Hosting.Options;

/// <summary>
/// The definitions of all options. To add an option, define it in the file for its daemon; it is then recognized,
/// validated and documented automatically.
/// </summary>
public static partial class KnownOptions
{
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

    public static OptionCatalog Catalog { get; } =
        new(
            OptionCatalog
                .DefineCommonOptions()
                .Concat(DefineMonitorOptions().Select(static o => o with { UsedBy = EntityType.Monitor }))
                .Concat(DefineOsdOptions().Select(static o => o with { UsedBy = EntityType.Osd }))
                .Concat(OptionCatalog.DefineClientOptions().Select(static o => o with { UsedBy = EntityType.Client }))
                .Select(static o =>
                    o with
                    {
                        RequiresRestart = RestartOptions.Contains(o.Name),
                        IsLocal = LocalOptions.Contains(o.Name),
                    }
                )
        );

    public static IEnumerable<ConfigOption> All => Catalog.All;

    public static ConfigOption? Find(string name) => Catalog.Find(name);

    /// <summary>Checks that a known option would have an effect in a section of the central configuration.</summary>
    /// <param name="section">"global", "mon", "osd", or the name of a daemon.</param>
    /// <returns>The reason why it would not, or null.</returns>
    public static (ErrorCode Code, string Message)? ValidateSection(ConfigOption option, string section, OsdMap map)
    {
        string? reader = option.UsedBy is { } type ? new EntityName(type, "").TypeName : null;
        if (
            reader is not null
            && section.Split('.')[0] is var sectionType
            && sectionType != reader
            && (sectionType != "global" || option.UsedBy == EntityType.Client)
        )
        {
            return (
                ErrorCode.OptionMisplaced,
                $"{option.Name} has no effect in section '{section}'; "
                    + (
                        option.UsedBy == EntityType.Client
                            ? "set it in the [client] section of the configuration file on the client's host"
                            : $"set it in section '{reader}'"
                    )
            );
        }

        return !EntityName.TryParse(section, out EntityName daemon) ? null
            : daemon.IsOsd && map.GetOsd(new OsdId(int.Parse(daemon.Id, CultureInfo.InvariantCulture))) is null
                ? (ErrorCode.OsdNotFound, $"{daemon} does not exist; 'cairn osd tree' lists the OSDs")
            : !daemon.IsOsd
            && map.Monitors is { Version: > 0 } all
            && (all.FindMember(daemon.Id) ?? all.FindJoining(daemon.Id)) is null
                ? (ErrorCode.MonitorNotFound, $"{daemon} does not exist; 'cairn mon stat' lists the monitors")
            : null;
    }

    /// <summary>Loads a configuration and validates it against all options, including those of the daemons.</summary>
    /// <inheritdoc cref="CairnConfig.Load"/>
    public static CairnConfig LoadConfig(
        string? path,
        string entityName,
        IEnumerable<KeyValuePair<string, string>>? overrides = null
    ) =>
        CairnConfig.Load(
            path is null ? null : KernelPath.ResolveParents(path),
            entityName,
            overrides,
            catalog: Catalog
        );
}
