namespace Cairn.Cluster.Tests.Hostile;

/// <summary>A kind of key that an attacker may have, with the capabilities that the guides give it.</summary>
/// <param name="Name">The argument of <c>scripts/soak hostile</c>.</param>
internal sealed record KeyKind(string Name, string MonCaps, string OsdCaps = "", DataAccess Data = DataAccess.None)
{
    /// <summary>The pool to which the attacker's capabilities refer.</summary>
    public const string Pool = "p";

    public const string Volume = "v";

    /// <summary>An OSD that is out. The thief of an OSD's key is that OSD, and can always stall the PGs that it serves.</summary>
    public const string SpareOsd = "osd.3";

    private const string Issuer = "profile volume-host-issuer user=client.k8s-*";

    public static IReadOnlyList<KeyKind> All { get; } =
    [
        new("none", MonCaps: "", "allow r pool=unused"),
        new("viewer", "profile viewer"),
        new("operator", "profile operator"),
        new("allow-rw", "allow rw", "allow rw pool=p", DataAccess.Objects),
        new("monitor-backup", "profile monitor-backup"),
        new("pool-owner", "profile pool-owner pool=p", "profile pool-owner pool=p", DataAccess.Objects),
        new("volumes", "profile volumes pool=p", "profile volumes pool=p", DataAccess.Volume),
        new("volume-host", "profile volume-host", "profile volume-host", DataAccess.Volume),
        new("volume-host-issuer", Issuer),
        new("objects", "allow r", "allow rw pool=p", DataAccess.Objects),
        new("erasure", "allow r", "allow rw pool=p", DataAccess.Objects) { IsErasureCoded = true },
        new("host", "profile osd-host"),
        new("osd", MonCaps: "", Data: DataAccess.Objects) { Entity = SpareOsd },
        new("console", "allow r, profile gateway user=client.web-*") { User = "client.web-alice" },
        new("s3", "profile service", "allow rw pool=p", DataAccess.Objects),
        new(
            "backup",
            "allow rx, profile volumes-backup pool=p",
            "allow rw pool=cairn-backup, profile volumes-read-only pool=p",
            DataAccess.Volume
        ),
        new(
            "csi",
            $"profile volumes-admin pool=p, allow r, {Issuer}",
            "profile volumes-admin pool=p",
            DataAccess.Volume
        ),
    ];

    public string Entity { get; init; } = "client.attacker";

    /// <summary>The operator for whom the key can act, or null.</summary>
    public string? User { get; init; }

    public bool IsErasureCoded { get; init; }
}
