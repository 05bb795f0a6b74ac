namespace Cairn.Provisioning.Hosts;

/// <summary>Checks and formats IP addresses.</summary>
internal static class AddressText
{
    public static bool IsValid(string address)
    {
        if (!address.All(static c => char.IsAsciiHexDigit(c) || c is '.' or ':'))
        {
            return false;
        }

        // A name such as "10.0.1" would be read as 10.0.0.1.
        return Uri.CheckHostName(address) switch
        {
            UriHostNameType.IPv4 => address.Count(static c => c == '.') == 3,
            UriHostNameType.IPv6 => true,
            _ => false,
        };
    }

    public static bool IsIPv6(string address) => address.Contains(':', StringComparison.Ordinal);

    public static string WithPort(string address, int port) =>
        IsIPv6(address) ? $"[{address}]:{port}" : $"{address}:{port}";

    public static ProvisioningPlan RefuseWithoutRoute() =>
        ProvisioningPlan.Refuse(
            ErrorCode.InvalidArgument,
            "cannot determine this host's address on the monitors' network; specify --address"
        );
}
