using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using Cairn.Hosting;

namespace Cairn.S3.Limits;

/// <summary>The options of <c>cairn-s3</c> that limit its clients.</summary>
/// <param name="User">The limits of each user who has none of its own.</param>
/// <param name="Address">The limits on the anonymous requests of each address.</param>
internal sealed record LimitSettings(int MaxConnectionsPerAddress, int MaxRequests, RateLimits User, RateLimits Address)
{
    private static readonly Option<long> AddressConnections = CreateCount(
        "--max-address-connections",
        "Limit on the connections of one address.",
        512
    );
    private static readonly Option<long> Requests = CreateCount(
        "--max-requests",
        "Limit on the requests in progress, of which one user gets three quarters. Each can take 300 KiB.",
        256
    );
    private static readonly Option<long> UserRequestRate = CreateCount(
        "--max-user-request-rate",
        "Limit on the requests per second of each user. Default: none."
    );
    private static readonly Option<long> UserBandwidth = CreateSize(
        "--max-user-bandwidth",
        "Limit on the bytes per second of each user. Default: none."
    );
    private static readonly Option<long> AddressRequestRate = CreateCount(
        "--max-address-request-rate",
        "Limit on the anonymous requests per second of each address. Default: none."
    );
    private static readonly Option<long> AddressBandwidth = CreateSize(
        "--max-address-bandwidth",
        "Limit on the bytes per second in the anonymous requests of each address. Default: none."
    );

    public static IReadOnlyList<Option> Options { get; } =
    [AddressConnections, Requests, UserRequestRate, UserBandwidth, AddressRequestRate, AddressBandwidth];

    public static LimitSettings From(ParseResult parsed) =>
        new(
            (int)parsed.GetValue(AddressConnections),
            (int)parsed.GetValue(Requests),
            new RateLimits(parsed.GetValue(UserRequestRate), parsed.GetValue(UserBandwidth)),
            new RateLimits(parsed.GetValue(AddressRequestRate), parsed.GetValue(AddressBandwidth))
        );

    /// <summary>Returns the limits of a user, whose own replace those of the gateway.</summary>
    public RateLimits GetLimits(UserRecord? user) =>
        new(
            user is { MaxRequestRate: > 0 } ? user.MaxRequestRate : User.Requests,
            user is { MaxBandwidth: > 0 } ? user.MaxBandwidth : User.Bytes
        );

    private static Option<long> CreateCount(string name, string description, long? defaultValue = null)
    {
        Option<long> option = new(name)
        {
            Description = description,
            HelpName = "N",
            CustomParser = result => ParsePositive(name, result, TryParseCount, "a positive integer"),
        };
        if (defaultValue is long value)
        {
            option.DefaultValueFactory = _ => value;
        }

        return option;
    }

    private static Option<long> CreateSize(string name, string description) =>
        new(name)
        {
            Description = description,
            HelpName = "BYTES",
            CustomParser = result => ParsePositive(name, result, QuantityParser.ParseBytes, "a size such as 100MiB"),
        };

    private static long? TryParseCount(string text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int count) ? count : null;

    private static long ParsePositive(string name, ArgumentResult result, Func<string, long?> parse, string expected)
    {
        string text = result.Tokens[0].Value;
        long value = parse(text) ?? 0;
        if (value <= 0)
        {
            result.AddError($"Invalid {name} '{text}': expected {expected}.");
        }

        return value;
    }
}
