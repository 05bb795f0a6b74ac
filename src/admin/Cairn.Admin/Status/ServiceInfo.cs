using Cairn.Maps.Stats;

namespace Cairn.Admin.Status;

/// <summary>A registered instance of a service, such as an S3 gateway or an NBD server.</summary>
/// <param name="Kind">"s3", "web", "backup", "nbd", "csi-controller" or "csi-node".</param>
/// <param name="Entity">The client as which it runs.</param>
/// <param name="Addresses">The URLs, addresses or sockets at which it serves its clients.</param>
/// <param name="DownSinceUnixMs">When it was marked down, or null if it is running.</param>
/// <param name="ClientCertificateExpiryUnixMs">Null if it is down, or has not reported to a new leader yet.</param>
/// <param name="ServedCertificateExpiryUnixMs">Null in the same cases, and if it does not serve HTTPS.</param>
/// <param name="Problems">One sentence for each thing that needs an administrator.</param>
public sealed record ServiceInfo(
    string Id,
    string Kind,
    string Entity,
    string Host,
    string Version,
    IReadOnlyList<string> Addresses,
    long? DownSinceUnixMs,
    long? ClientCertificateExpiryUnixMs,
    long? ServedCertificateExpiryUnixMs,
    IReadOnlyList<string> Problems
)
{
    internal static ServiceInfo From(ServiceReport report)
    {
        ServiceInstance instance = report.Instance;
        ServiceCondition condition = report.Condition ?? new ServiceCondition();
        return new ServiceInfo(
            instance.Id,
            instance.Kind.GetName(),
            instance.Entity,
            instance.Host,
            instance.Version,
            [.. instance.Addresses],
            NullIfZero(instance.DownSinceUnixMs),
            NullIfZero(condition.ClientCertificateExpiryUnixMs),
            NullIfZero(condition.ServedCertificateExpiryUnixMs),
            [.. condition.Problems]
        );
    }

    private static long? NullIfZero(long unixMs) => unixMs == 0 ? null : unixMs;
}

/// <summary>The number of registered instances of one kind of service.</summary>
/// <param name="Kind">See <see cref="ServiceInfo.Kind"/>.</param>
public sealed record ServiceCount(string Kind, uint Running, uint Down);

/// <summary>The release of one instance of a service.</summary>
/// <param name="Kind">See <see cref="ServiceInfo.Kind"/>.</param>
public sealed record ServiceVersion(string Id, string Kind, string Host, string Version);
