using System.Globalization;
using System.Net;

namespace Cairn.S3.Config;

/// <summary>One key under one operator in the Condition element of a policy.</summary>
/// <remarks>Source: IAM User Guide, "IAM JSON policy elements: Condition operators".</remarks>
internal sealed class PolicyCondition
{
    private readonly string[] _actions;
    private readonly string _key;
    private readonly string _operator;
    private readonly string[] _values;
    private readonly bool _isNegated;
    private readonly bool _ifExists;
    private readonly string _quantifier;

    public PolicyCondition(string name, string key, string[] values)
    {
        string[] parts = name.Split(':', 2);
        (_key, _values, _quantifier) = (key, values, parts.Length == 2 ? parts[0] : "");
        _ifExists = name.EndsWith("IfExists", StringComparison.Ordinal);
        _isNegated = name.Contains("Not", StringComparison.Ordinal);
        _operator = parts[^1][..^(_ifExists ? "IfExists".Length : 0)].Replace("Not", "", StringComparison.Ordinal);

        // A key that is never set would silently disable a Deny.
        _actions = ConditionKeys.FindActions(key)
            ?? throw new S3Exception(MalformedPolicy, $"The condition key {key} is not supported.");
        Require(
            _quantifier is "" or "ForAnyValue" or "ForAllValues"
                && values.Length > 0
                && values.All(value => Compare(value, value, "") is not null),
            MalformedPolicy,
            $"The operator {name} is not supported, or a value is invalid for it."
        );
    }

    public string Key => _key;

    public bool NeedsExistingObject => _key.StartsWith("s3:ExistingObjectTag/", StringComparison.OrdinalIgnoreCase);

    /// <summary>Whether it admits only certain users or networks, which keeps a statement from being public.</summary>
    public bool IsRestrictive =>
        !_isNegated
        && !_ifExists
        && _quantifier != "ForAllValues"
        && (_operator, _key.ToLowerInvariant()) switch
        {
            ("IpAddress", "aws:sourceip") => _values.All(static value =>
                ParseNetwork(value)?.PrefixLength >= (value.Contains(':') ? 32 : 8)
            ),
            ("StringEquals", "aws:userid" or "aws:username") => !_values.Any(static value =>
                value.Contains('$', StringComparison.Ordinal)
            ),
            _ => false,
        };

    /// <summary>Replaces the policy variables. For an anonymous request, they match nothing.</summary>
    public static string Expand(string pattern, string? user) =>
        pattern
            .Replace("${aws:username}", user ?? "\0", StringComparison.OrdinalIgnoreCase)
            .Replace("${aws:userid}", user ?? "\0", StringComparison.OrdinalIgnoreCase);

    /// <summary>Whether an action, such as GetObject, has this condition's key.</summary>
    public bool AppliesTo(string action) => _actions is ["*"] || _actions.Contains(action);

    public bool Holds(PolicyRequest request)
    {
        bool hasKey = AppliesTo(request.Action) || (request.IsUpload && AppliesTo("PutObject"));
        string[] actual = hasKey ? request.GetValues(_key) : [];
        bool Matches(string value) =>
            _values.Any(expected => Compare(value, expected, request.User) == true) != _isNegated;
        return _operator == "Null" ? Matches(actual.Length == 0 ? "true" : "false")
            : actual.Length == 0 ? _ifExists || _quantifier == "ForAllValues" || (_isNegated && _quantifier == "")
            : _quantifier == "ForAllValues" || (_isNegated && _quantifier == "") ? actual.All(Matches)
            : actual.Any(Matches);
    }

    private static IPNetwork? ParseNetwork(string text) =>
        IPNetwork.TryParse(text, out IPNetwork network) ? network
        : IPAddress.TryParse(text, out IPAddress? address)
            ? new IPNetwork(address, 8 * address.GetAddressBytes().Length)
        : null;

    private static decimal? ParseDecimal(string text) =>
        decimal.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal value) ? value : null;

    private static decimal? ParseDate(string text) => TryParseIsoTime(text) / 1000m ?? ParseDecimal(text);

    private static bool? CompareOrdered(string relation, decimal? actual, decimal? expected) =>
        expected is null
            ? null
            : relation switch
            {
                "Equals" => actual == expected,
                "LessThan" => actual < expected,
                "LessThanEquals" => actual <= expected,
                "GreaterThan" => actual > expected,
                "GreaterThanEquals" => actual >= expected,
                _ => null,
            };

    /// <returns>Null if the operator or the expected value is invalid.</returns>
    private bool? Compare(string actual, string expected, string? user) =>
        _operator switch
        {
            "StringEquals" => actual == Expand(expected, user),
            "StringEqualsIgnoreCase" => actual.Equals(Expand(expected, user), StringComparison.OrdinalIgnoreCase),
            "StringLike" => IsLike(actual, Expand(expected, user)),
            "Bool" or "Null" => bool.TryParse(expected, out _)
                ? actual.Equals(expected, StringComparison.OrdinalIgnoreCase)
                : null,
            "IpAddress" => ParseNetwork(expected) is { } network
                ? IPAddress.TryParse(actual, out IPAddress? ip) && network.Contains(ip)
                : null,
            _ when _operator.HasPrefix("Numeric") => CompareOrdered(
                _operator["Numeric".Length..],
                ParseDecimal(actual),
                ParseDecimal(expected)
            ),
            _ when _operator.HasPrefix("Date") => CompareOrdered(
                _operator["Date".Length..],
                ParseDate(actual),
                ParseDate(expected)
            ),
            _ => null,
        };
}
