namespace Cairn.Maps.Stats;

/// <summary>The names by which users know the kinds of services.</summary>
public static class ServiceKindNames
{
    /// <summary>Returns the name in listings and IDs, such as "s3" or "csi-node".</summary>
    public static string GetName(this ServiceKind kind) =>
        kind switch
        {
            ServiceKind.S3 => "s3",
            ServiceKind.Web => "web",
            ServiceKind.Backup => "backup",
            ServiceKind.Nbd => "nbd",
            ServiceKind.CsiController => "csi-controller",
            ServiceKind.CsiNode => "csi-node",
            _ => "unknown",
        };

    /// <summary>Returns the name of the program, which is also that of its systemd unit.</summary>
    public static string GetProgram(this ServiceKind kind) =>
        kind is ServiceKind.CsiController or ServiceKind.CsiNode ? "cairn-csi" : $"cairn-{kind.GetName()}";
}
