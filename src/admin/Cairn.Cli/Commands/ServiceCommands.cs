using Cairn.Admin.Status;

namespace Cairn.Cli.Commands;

/// <summary>`cairn service`.</summary>
internal static class ServiceCommands
{
    public static Command Create() =>
        Group(
            "service",
            "List the S3 gateways, consoles, backup services, NBD servers and CSI drivers.",
            DefineList(),
            DefineRemove()
        );

    private static Command DefineList() =>
        Define("ls", "List the registered services, with the earliest expiry of their certificates.", cli =>
            cli.ShowAsync(cli.Admin.Cluster.ListServicesAsync(cli.Token), FormatServices)
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove the registrations of services that will not return. A running service registers again.",
            Texts("id", "Service IDs from 'cairn service ls'.").Optional(),
            Flag("--down", "Remove all services that are down."),
            RemoveAsync
        );

    private static Task RemoveAsync(Invocation cli, string[]? ids, bool down)
    {
        bool hasIds = ids!.Length > 0;
        if (hasIds == down)
        {
            throw Usage("specify either service IDs or --down");
        }

        return cli.ShowAsync(cli.Admin.Cluster.RemoveServicesAsync(ids, cli.Token));
    }

    private static IEnumerable<string> FormatServices(IReadOnlyList<ServiceInfo> services) =>
        TextTable.Format("ID|HOST|STATE|VERSION|CERTIFICATE EXPIRES|ADDRESSES", services, static service =>
            [
                service.Id,
                service.Host,
                FormatState(service),
                service.Version,
                FormatEarliestExpiry(service),
                string.Join(' ', service.Addresses),
            ]
        );

    private static string FormatState(ServiceInfo service)
    {
        if (service.DownSinceUnixMs is not null)
        {
            return "down";
        }

        return service.Problems.Count == 0 ? "running" : $"running, {service.Problems.Count} problem(s)";
    }

    private static string FormatEarliestExpiry(ServiceInfo service)
    {
        long?[] expiries = [service.ClientCertificateExpiryUnixMs, service.ServedCertificateExpiryUnixMs];
        long? earliest = expiries.Min();
        return earliest is null ? "-" : Common.Timestamp.FormatUtc(earliest.Value);
    }
}
