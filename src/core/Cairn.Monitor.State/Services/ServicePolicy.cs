using System.IO.Hashing;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Services;

/// <summary>Decides which client can register which service, and how much of its report is believed.</summary>
public static class ServicePolicy
{
    private const int MaxAddresses = 8;
    private const int MaxProblems = 8;
    private const int MaxNameLength = 120;
    private const int MaxSentenceLength = 500;

    /// <summary>The last millisecond of the year 9999. Later times cannot be formatted.</summary>
    private const long MaxUnixMs = 253_402_300_799_999;

    /// <summary>
    /// Whether a client can register a kind of service. Each kind needs only what that service needs anyway, so the
    /// capabilities that release 0.1 has stored are sufficient.
    /// </summary>
    public static bool CanRegister(MonCaps caps, ServiceKind kind) =>
        kind switch
        {
            ServiceKind.S3 or ServiceKind.Backup => caps.IsService,
            ServiceKind.Web => caps.Has(Role.Gateway),
            ServiceKind.Nbd or ServiceKind.CsiController or ServiceKind.CsiNode => caps.CanReadMaps,
            _ => false,
        };

    /// <summary>Returns the record of an instance as it is stored. Only the entity is trusted.</summary>
    /// <param name="entity">The authenticated sender. It is part of the ID, so no client can name another's.</param>
    public static ServiceInstance Identify(string entity, ServiceInstance claimed)
    {
        ServiceInstance instance = new()
        {
            Entity = entity,
            Kind = claimed.Kind,
            Host = SanitizeName(claimed.Host),
            Addresses = { claimed.Addresses.Take(MaxAddresses).Select(SanitizeName) },
            Version = SanitizeName(claimed.Version),
            IsPermanent = claimed.IsPermanent && StartsAtBoot(claimed.Kind),
        };

        string location = string.Join('\n', [instance.Host, .. instance.Addresses]);
        uint hash = unchecked((uint)XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(location)));
        instance.Id = $"{entity}/{instance.Kind.GetName()}-{hash:x8}";
        return instance;
    }

    /// <summary>Returns a bounded and printable copy of a condition.</summary>
    public static ServiceCondition Sanitize(ServiceCondition claimed) =>
        new()
        {
            Problems = { claimed.Problems.Take(MaxProblems).Select(SanitizeSentence) },
            ClientCertificateExpiryUnixMs = Math.Clamp(claimed.ClientCertificateExpiryUnixMs, 0, MaxUnixMs),
            ServedCertificatePath = SanitizeName(claimed.ServedCertificatePath),
            ServedCertificateExpiryUnixMs = Math.Clamp(claimed.ServedCertificateExpiryUnixMs, 0, MaxUnixMs),
            MetricsProblem = SanitizeSentence(claimed.MetricsProblem),
            ClientExcesses = { claimed.ClientExcesses.Take(MaxProblems).Select(SanitizeExcess) },
        };

    public static string DescribeLimit(string entity) =>
        $"{entity} already has {ServiceRegistry.MaxInstancesPerClient} registered services; "
        + "give each host a client of its own, or run 'cairn service rm --down'";

    /// <summary>
    /// Whether what a client reports can raise a health warning. It can if the client is an administrator, a service
    /// or a host of volumes. Tenants and viewers can register services too, but must not affect the cluster's health.
    /// </summary>
    internal static bool CanAffectHealth(OsdMap map, string client)
    {
        MonCaps caps = MonCaps.Parse(ClientCaps.Get(map, client).Mon);
        return caps.IsService || caps.Has(Role.Gateway | Role.VolumeHost | Role.VolumeHostIssuer);
    }

    internal static bool IsRunningBackupService(ServiceInstance instance) =>
        instance is { Kind: ServiceKind.Backup, DownSinceUnixMs: 0 } && instance.Entity == ClientCaps.BackupService;

    internal static bool IsRunningS3Gateway(ServiceInstance instance) =>
        instance is { Kind: ServiceKind.S3, DownSinceUnixMs: 0 } && instance.Entity == ClientCaps.S3Gateway;

    internal static string SanitizeName(string text) => Sanitize(text, MaxNameLength);

    private static ClientExcess SanitizeExcess(ClientExcess claimed) =>
        new() { Client = SanitizeName(claimed.Client), Resource = SanitizeName(claimed.Resource) };

    /// <summary>The unit of an NBD server is started on demand, so it does not return after a power failure.</summary>
    private static bool StartsAtBoot(ServiceKind kind) =>
        kind is ServiceKind.S3 or ServiceKind.Web or ServiceKind.Backup;

    private static string SanitizeSentence(string text) => Sanitize(text, MaxSentenceLength);

    /// <summary>
    /// Truncates a text and keeps only printable ASCII, because it reaches the terminals of administrators.
    /// </summary>
    private static string Sanitize(string text, int maxLength) =>
        string.Concat(text.Take(maxLength).Select(static c => c is < ' ' or > '~' ? '?' : c));
}
