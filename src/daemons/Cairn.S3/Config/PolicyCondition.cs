using System.Globalization;
using System.Net;

namespace Cairn.S3.Config;

/// <summary>One key under one operator in the Condition element of a policy.</summary>
/// <remarks>Source: IAM User Guide, "IAM JSON policy elements: Condition operators".</remarks>
internal sealed class PolicyCondition
{
    /// <summary>The actions that have the key, where "*" stands for all.</summary>
    private readonly string[] _actions;

    private readonly string _key;

    /// <summary>The operator without its quantifier, Not and IfExists, such as StringEquals.</summary>
    private readonly string _operator;

    private readonly string[] _values;
    private readonly bool _isNegated;
    private readonly bool _ifExists;

    /// <summary>ForAnyValue, ForAllValues or an empty string.</summary>
    private readonly string _quantifier;

    /// <summary>
    /// Parses an operator's name, such as ForAnyValue:StringNotEqualsIfExists, and checks the values.
    /// </summary>
    public PolicyCondition(string name, string key, string[] values)
    {
        _key = key;
        _values = values;

        // The name has the form [QUANTIFIER:]OPERATOR[IfExists], and a negated operator contains "Not".
        string[] parts = name.Split(':', 2);
        _quantifier = parts.Length == 2 ? parts[0] : "";
        _ifExists = name.EndsWith("IfExists", StringComparison.Ordinal);
        _isNegated = name.Contains("Not", StringComparison.Ordinal);
        string operatorName = parts[^1];
        string comparison = _ifExists ? operatorName[..^"IfExists".Length] : operatorName;
        _operator = comparison.Replace("Not", "", StringComparison.Ordinal);

        // _actions lists the S3 actions whose requests have this key. An unknown key is refused, because it would never
        // have a value, and a Deny statement that depends on it could silently fail to apply.
        _actions = ConditionKeys.FindActions(key)
            ?? throw new S3Exception(MalformedPolicy, $"The condition key {key} is not supported.");

        // IsValidValue also validates the operator, because no value is valid for an unknown one.
        bool isKnownQuantifier = _quantifier is "" or "ForAnyValue" or "ForAllValues";
        Require(
            isKnownQuantifier && values.Length > 0 && values.All(IsValidValue),
            MalformedPolicy,
            $"The operator {name} is not supported, or a value is invalid for it."
        );
    }

    public string Key => _key;

    public bool NeedsExistingObject => _key.StartsWith("s3:ExistingObjectTag/", StringComparison.OrdinalIgnoreCase);

    /// <summary>Whether it admits only certain users or networks, which keeps a statement from being public.</summary>
    public bool IsRestrictive
    {
        get
        {
            if (_isNegated || _ifExists || _quantifier == "ForAllValues")
            {
                return false;
            }

            string key = _key.ToLowerInvariant();
            if (_operator == "IpAddress" && key == "aws:sourceip")
            {
                return _values.All(IsNarrowNetwork);
            }

            if (_operator == "StringEquals" && key is ("aws:userid" or "aws:username"))
            {
                // A policy variable stands for the name of any user who makes the request.
                return !_values.Any(static value => value.Contains('$', StringComparison.Ordinal));
            }

            return false;
        }
    }

    /// <summary>Replaces the policy variables. For an anonymous request, they match nothing.</summary>
    public static string Expand(string pattern, string? user) =>
        pattern
            .Replace("${aws:username}", user ?? "\0", StringComparison.OrdinalIgnoreCase)
            .Replace("${aws:userid}", user ?? "\0", StringComparison.OrdinalIgnoreCase);

    /// <summary>Whether an action, such as GetObject, has this condition's key.</summary>
    public bool AppliesTo(string action) => _actions is ["*"] || _actions.Contains(action);

    /// <summary>
    /// Whether a request satisfies this policy condition. The request has zero or more values for the condition's key,
    /// and each is tested with the operator, such as StringEquals or its negation StringNotEquals. The quantifier
    /// decides how many values must pass: all for ForAllValues, and one for ForAnyValue. An absent key satisfies the
    /// condition if all values must pass, or if the operator has the suffix IfExists.
    /// </summary>
    public bool Holds(PolicyRequest request)
    {
        string[] requestValues = GetRequestValues(request);

        // The operator Null tests for absence: the policy specifies "true" for an absent key, or else "false".
        if (_operator == "Null")
        {
            string isAbsentText = requestValues.Length == 0 ? "true" : "false";
            return SatisfiesOperator(isAbsentText, request.User);
        }

        // Without a quantifier, a positive operator needs one value to pass, and a negated one needs all to pass.
        bool mustAllSatisfy = _quantifier == "ForAllValues" || (_isNegated && _quantifier == "");
        if (requestValues.Length == 0)
        {
            return _ifExists || mustAllSatisfy;
        }

        // SatisfiesOperator includes the negation: for StringNotEquals, it is true if the value is not in the policy.
        return mustAllSatisfy
            ? requestValues.All(value => SatisfiesOperator(value, request.User))
            : requestValues.Any(value => SatisfiesOperator(value, request.User));
    }

    /// <summary>Returns the values that a request has for this condition's key, or none if the key is absent.</summary>
    private string[] GetRequestValues(PolicyRequest request)
    {
        // A key has values only for the actions that it applies to. An action that accompanies an upload, such as
        // PutObjectTagging, also has the keys of PutObject.
        bool hasKey = AppliesTo(request.Action) || (request.IsUpload && AppliesTo("PutObject"));
        return hasKey ? request.GetValues(_key) : [];
    }

    /// <summary>Whether a network is at most a /8 in IPv4, or a /32 in IPv6.</summary>
    private static bool IsNarrowNetwork(string text)
    {
        int minPrefixLength = text.Contains(':') ? 32 : 8;
        return ParseNetwork(text)?.PrefixLength >= minPrefixLength;
    }

    /// <summary>Parses a network in CIDR notation, or a single address.</summary>
    private static IPNetwork? ParseNetwork(string text)
    {
        if (IPNetwork.TryParse(text, out IPNetwork network))
        {
            return network;
        }

        if (IPAddress.TryParse(text, out IPAddress? address))
        {
            return new IPNetwork(address, prefixLength: 8 * address.GetAddressBytes().Length);
        }

        return null;
    }

    private static decimal? ParseDecimal(string text) =>
        decimal.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal value) ? value : null;

    /// <summary>Parses a date in ISO 8601 or in seconds since the Unix epoch, and returns the seconds.</summary>
    private static decimal? ParseDate(string text)
    {
        long? timeMs = TryParseIsoTime(text);
        return timeMs is null ? ParseDecimal(text) : timeMs / 1000m;
    }

    private static bool? CompareOrdered(string relation, decimal? actual, decimal? expected)
    {
        if (expected is null)
        {
            return null;
        }

        return relation switch
        {
            "Equals" => actual == expected,
            "LessThan" => actual < expected,
            "LessThanEquals" => actual <= expected,
            "GreaterThan" => actual > expected,
            "GreaterThanEquals" => actual >= expected,
            _ => null,
        };
    }

    private static bool? CompareBooleans(string actual, string expected)
    {
        if (!bool.TryParse(expected, out _))
        {
            return null;
        }

        return actual.Equals(expected, StringComparison.OrdinalIgnoreCase);
    }

    private static bool? CompareAddress(string actual, string expected)
    {
        IPNetwork? network = ParseNetwork(expected);
        if (network is null)
        {
            return null;
        }

        return IPAddress.TryParse(actual, out IPAddress? address) && network.Value.Contains(address);
    }

    private bool IsValidValue(string value) => Compare(value, value, user: "") is not null;

    /// <summary>Whether one value from the request satisfies the operator, including its negation.</summary>
    private bool SatisfiesOperator(string actual, string? user)
    {
        bool isListed = _values.Any(expected => Compare(actual, expected, user) == true);
        return _isNegated ? !isListed : isListed;
    }

    /// <summary>
    /// Whether a value from the request matches one from the policy. The constructor has removed "Not" from the
    /// operator, so the caller applies any negation.
    /// </summary>
    /// <returns>Null if the operator or the expected value is invalid.</returns>
    private bool? Compare(string actual, string expected, string? user)
    {
        // The rest of a name such as NumericLessThan or DateEquals is the relation.
        if (_operator.HasPrefix("Numeric"))
        {
            return CompareOrdered(_operator["Numeric".Length..], ParseDecimal(actual), ParseDecimal(expected));
        }

        if (_operator.HasPrefix("Date"))
        {
            return CompareOrdered(_operator["Date".Length..], ParseDate(actual), ParseDate(expected));
        }

        // Expand replaces variables such as ${aws:username} with the user. For the Null operator, the actual value is
        // "true" or "false", which says whether the key is absent.
        return _operator switch
        {
            "StringEquals" => actual == Expand(expected, user),
            "StringEqualsIgnoreCase" => actual.Equals(Expand(expected, user), StringComparison.OrdinalIgnoreCase),
            "StringLike" => IsLike(actual, Expand(expected, user)),
            "Bool" or "Null" => CompareBooleans(actual, expected),
            "IpAddress" => CompareAddress(actual, expected),
            _ => null,
        };
    }
}
