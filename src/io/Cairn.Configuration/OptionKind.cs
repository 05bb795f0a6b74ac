namespace Cairn.Configuration;

/// <summary>The type of an option, which determines how its value is parsed.</summary>
public enum OptionKind
{
    Text,

    /// <summary>An integer. The suffixes <c>k</c>, <c>M</c> and <c>G</c> are not accepted.</summary>
    Number,

    /// <summary>A decimal number.</summary>
    Ratio,

    /// <summary><c>true</c> or <c>false</c>, also <c>yes no on off 1 0</c>.</summary>
    Flag,

    /// <summary>A duration with a unit: <c>500ms 5s 10m 2h 1d</c>. A bare number means seconds.</summary>
    Duration,

    /// <summary>
    /// A size with a unit: <c>4096 64KiB 4MiB 10GiB 1TiB</c>. <c>kB MB GB</c> are powers of 1000; K, M, G and T alone
    /// are powers of 1024.
    /// </summary>
    Bytes,

    /// <summary>One of the values in <see cref="ConfigOption.Choices"/>.</summary>
    Choice,

    Guid,

    /// <summary>HOST:PORT, with IPv6 addresses in brackets.</summary>
    Address,

    /// <summary>A comma-separated list of HOST:PORT addresses.</summary>
    AddressList,

    /// <summary>A possibly empty list of networks, such as 10.1.0.0/16,fd00::/64.</summary>
    NetworkList,

    /// <summary><c>http://HOST:PORT</c> or <c>https://HOST:PORT</c>, with or without a path; or empty.</summary>
    Url,

    /// <summary>A possibly empty CRUSH location, such as <c>root=default host=node1</c>.</summary>
    Location,
}
