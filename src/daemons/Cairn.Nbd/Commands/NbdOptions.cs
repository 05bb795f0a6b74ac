using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Commands;

/// <summary>The options of the NBD server.</summary>
internal sealed record NbdOptions
{
    /// <summary>
    /// The server itself limits the requests in flight for each volume. The client library's limits are lifted, because
    /// one stalled volume could otherwise block all others. There is no timeout, because a block device has none.
    /// </summary>
    public static readonly KeyValuePair<string, string>[] ForcedOptions =
    [
        new("objecter_inflight_ops", "1000000"),
        new("objecter_inflight_op_bytes", "64GiB"),
        new("rados_osd_op_timeout", "0"),
    ];

    public required CairnConfig Config { get; init; }

    /// <summary>The arguments with which a child process finds the same configuration.</summary>
    public required string[] ConfigArguments { get; init; }

    /// <summary>The user to which the server drops its privileges, or null if it keeps its user.</summary>
    public SystemUser? User { get; init; }

    /// <summary>Whether the device helper runs as a service, so that the server does not start one.</summary>
    public bool HasHelperService { get; init; }

    public string? StateDirectory { get; init; }

    /// <summary>The volumes to export. If the list is empty, all are exported.</summary>
    public required IReadOnlyList<ExportName> Volumes { get; init; }

    public required IReadOnlyList<string> Sockets { get; init; }

    public required IReadOnlyList<HostPort> Addresses { get; init; }

    public bool IsReadOnly { get; init; }

    /// <summary>Whether other hosts may write to the volumes concurrently.</summary>
    public bool IsShared { get; init; }

    /// <summary>Whether volumes may be attached as block devices of this host.</summary>
    public bool AllowsAttach { get; init; }

    /// <summary>The kernel's NBD driver. Tests replace it on hosts whose kernel has none.</summary>
    public required INbdDriver Driver { get; init; }

    public TlsPolicy Tls { get; init; }

    /// <summary>Called with the listening addresses once the server has connected to the cluster.</summary>
    public Action<IEnumerable<string>>? OnReady { get; init; }
}
