using Cairn.Configuration;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Commands;

/// <summary>What the server was asked to do.</summary>
internal sealed record NbdOptions
{
    /// <summary>
    /// The server limits the requests in flight itself, for each volume. The client library's own limits are lifted, or one stalled volume
    /// could block all others. There is no timeout, because a disk has none.
    /// </summary>
    private static readonly KeyValuePair<string, string>[] s_always =
    [
        new("objecter_inflight_ops", "1000000"), new("objecter_inflight_op_bytes", "64GiB"), new("rados_osd_op_timeout", "0"),
    ];

    public required CairnConfig Config { get; init; }

    /// <summary>The volumes to export. If the list is empty, all are exported.</summary>
    public required IReadOnlyList<ExportName> Volumes { get; init; }

    public required IReadOnlyList<string> Sockets { get; init; }

    public required IReadOnlyList<HostPort> Addresses { get; init; }

    public bool IsReadOnly { get; init; }

    /// <summary>Other hosts may write the volumes at the same time.</summary>
    public bool IsShared { get; init; }

    /// <summary>Volumes may become disks of this host.</summary>
    public bool AttachesToHost { get; init; }

    public bool NeedsTlsEverywhere { get; init; }

    /// <exception cref="ConfigException">One is no NAME=VALUE.</exception>
    public static IEnumerable<KeyValuePair<string, string>> Overrides(IEnumerable<string> pairs) =>
        pairs.Select(static pair => pair.Split('=', 2) is [var name, var value]
            ? new KeyValuePair<string, string>(name, value)
            : throw new ConfigException(ErrorCode.ConfigSyntax, $"--set {pair}: expected NAME=VALUE")).Concat(s_always);
}
