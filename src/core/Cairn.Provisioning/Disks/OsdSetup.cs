using System.Collections.Immutable;
using Cairn.Provisioning.Hosts;

namespace Cairn.Provisioning.Disks;

/// <summary>How an OSD is set up on a host, from which its configuration and its unit's settings follow.</summary>
/// <param name="Request">The OSD's options. Its devices have their stable names.</param>
public sealed record OsdSetup(int Id, Guid Uuid, OsdRequest Request)
{
    /// <summary>Each OSD has its own two fixed ports, so that firewall rules can name them.</summary>
    private const int FirstPort = 6800;

    private const long MiB = 1 << 20;

    private static readonly string[] PathOptions =
    [
        "osd_data",
        "osd_store_block",
        "osd_store_db",
        "osd_luks_block",
        "osd_luks_db",
    ];

    public bool IsEncrypted => Request.Encrypt == true;

    /// <summary>The device that has the store. For an encrypted OSD, it is the decrypted mapping.</summary>
    public string? StoreBlock => IsEncrypted ? $"/dev/mapper/cairn-osd.{Id}-{Uuid}" : Request.Block;

    /// <summary>The device that has the WAL and the index. For an encrypted OSD, it is the decrypted mapping.</summary>
    public string? StoreDb =>
        IsEncrypted && Request.Db is not null ? $"/dev/mapper/cairn-osd.{Id}-db-{Uuid}" : Request.Db;

    /// <summary>The options that locate the OSD's store.</summary>
    public ImmutableArray<ConfigEntry> StoreOptions
    {
        get
        {
            (string Name, string? Value)[] options =
            [
                ("osd_data", Request.Directory),
                ("osd_store_size", FormatSize()),
                ("osd_store_block", StoreBlock),
                ("osd_store_db", StoreDb),
                ("osd_luks_block", IsEncrypted ? Request.Block : null),
                ("osd_luks_db", IsEncrypted ? Request.Db : null),
            ];
            return
            [
                .. options.Where(static o => o.Value is not null).Select(static o => new ConfigEntry(o.Name, o.Value!)),
            ];
        }
    }

    /// <summary>
    /// Returns the drop-in that restricts the unit to its own devices, so that a compromised OSD cannot write to the
    /// system disk. An encrypted OSD also needs the LUKS devices beneath its store, to replace its key.
    /// </summary>
    public string FormatDiskDropIn()
    {
        string text = "";
        List<string?> devices = [StoreBlock, StoreDb];
        if (IsEncrypted)
        {
            text = $"[Unit]\nRequires=cairn-unlock@{Id}.service\nAfter=cairn-unlock@{Id}.service\n\n";
            devices.Add(Request.Block);
            devices.Add(Request.Db);
        }

        text += "[Service]\nDeviceAllow=\n";
        foreach (string device in devices.OfType<string>())
        {
            text += $"DeviceAllow={EscapeSpecifiers(device)} rw\n";
        }

        return text;
    }

    /// <summary>
    /// Returns the drop-in of an OSD in a directory. The unit can write only to paths that are listed explicitly, and
    /// after a reboot the disk may be mounted late.
    /// </summary>
    public string FormatDataDropIn()
    {
        string path = EscapeSpecifiers(Request.Directory!);
        return $"[Unit]\nRequiresMountsFor=\"{path}\"\n\n[Service]\nReadWritePaths=\"{path}\"\n";
    }

    /// <summary>Returns the configuration with this OSD's section, in place of that of any earlier OSD.</summary>
    internal ConfigText AddTo(ConfigText config) =>
        config.WithSection($"osd.{Id}", [.. ListAddressOptions(), GetLocationOption(), .. StoreOptions]);

    /// <summary>
    /// Returns the configuration with the present paths of this OSD's store. The rest of its section is kept, unless the
    /// request has an address or another host.
    /// </summary>
    internal ConfigText UpdateIn(ConfigText config)
    {
        List<ConfigEntry> options = [];
        if (Request.Address is not null)
        {
            options.AddRange(ListAddressOptions());
        }

        if (config.GetCrushHost(Id) != Request.Host)
        {
            options.Add(GetLocationOption());
        }

        options.AddRange(StoreOptions);
        return config.WithoutOptions($"osd.{Id}", PathOptions).WithOptions($"osd.{Id}", options);
    }

    internal string DescribeRunning()
    {
        string capacity = Request.SizeBytes is null ? "" : $" with a capacity of {FormatSize()}";
        return $"osd.{Id} is running on host {Request.Host}{capacity}. Run 'cairn osd tree' to see all OSDs.";
    }

    private ConfigEntry[] ListAddressOptions()
    {
        int port = FirstPort + (2 * Id);
        return
        [
            new("osd_addr", AddressText.WithPort(Request.Address!, port)),
            new("osd_admin_addr", AddressText.WithPort(Request.Address!, port + 1)),
        ];
    }

    private ConfigEntry GetLocationOption() => new("crush_location", $"root=default host={Request.Host}");

    private string? FormatSize()
    {
        if (Request.SizeBytes is not long bytes)
        {
            return null;
        }

        return bytes % MiB == 0 ? $"{bytes / MiB}MiB" : $"{bytes}";
    }

    private static string EscapeSpecifiers(string path) => path.Replace("%", "%%", StringComparison.Ordinal);
}
