using System.Globalization;
using System.Net;

namespace Cairn.Buckets.Policies;

/// <summary>One key under one operator in the Condition element of a policy.</summary>
/// <remarks>Source: IAM User Guide, "IAM JSON policy elements: Condition operators".</remarks>
internal sealed class PolicyCondition
{
    /// <summary>A longer value of a request is not searched for wildcard patterns. No object key is that long.</summary>
    public const int MaxSearchedLength = 2048;

    private const string IfExistsSuffix = "IfExists";

    private readonly ConditionOperator _operator;
    private readonly Quantifier _quantifier;
    private readonly bool _ifExists;

    // The operator decides which one of these has the values of the policy.
    private readonly WildcardPattern[] _patterns = [];
    private readonly decimal[] _numbers = [];
    private readonly IPNetwork[] _networks = [];
    private readonly bool[] _booleans = [];

    /// <param name="name">Has the form [QUANTIFIER:]OPERATOR[IfExists].</param>
    public PolicyCondition(string name, string key, string[] values)
    {
        OperatorName = name;
        KeyName = key;
        Values = values;

        // An unknown key would never have a value, so a Deny that depends on it could silently fail to apply.
        Key = ConditionKeys.Find(key) ?? throw Policy.CreateError($"The condition key {key} is not supported.");

        string[] parts = name.Split(':', 2);
        _quantifier = parts.Length == 2 ? ParseQuantifier(parts[0]) : Quantifier.None;
        _ifExists = name.EndsWith(IfExistsSuffix, StringComparison.Ordinal);
        string comparison = _ifExists ? parts[^1][..^IfExistsSuffix.Length] : parts[^1];
        _operator = ConditionOperator.Find(comparison)
            ?? throw Policy.CreateError($"The operator {name} is not supported.");
        if (values.Length == 0)
        {
            throw Policy.CreateError($"The condition on {key} has no values.");
        }

        // The ARNs of requests have no account.
        if (_operator.Comparison == Comparison.Arn || Key.Pattern == Caller.ArnKey)
        {
            values = Array.ConvertAll(values, Arns.Normalize);
        }

        switch (_operator.Comparison)
        {
            case Comparison.Equal or Comparison.EqualIgnoringCase:
                _patterns = Array.ConvertAll(values, WildcardPattern.ParseExact);
                break;
            case Comparison.Like or Comparison.Arn:
                _patterns = Array.ConvertAll(values, static value => WildcardPattern.Parse(value));
                break;
            case Comparison.Number or Comparison.Date:
                _numbers = Array.ConvertAll(values, value => ParseOrdered(value) ?? throw CreateInvalidValue(value));
                break;
            case Comparison.Address:
                _networks = Array.ConvertAll(values, value => ParseNetwork(value) ?? throw CreateInvalidValue(value));
                break;
            default:
                _booleans = Array.ConvertAll(values, value => ParseBoolean(value) ?? throw CreateInvalidValue(value));
                break;
        }

        Searches = _patterns.Sum(static pattern => pattern.Searches);
    }

    private enum Quantifier
    {
        None,
        ForAnyValue,
        ForAllValues,
    }

    public string OperatorName { get; }

    public string KeyName { get; }

    public ConditionKey Key { get; }

    public IReadOnlyList<string> Values { get; }

    /// <inheritdoc cref="WildcardPattern.Searches"/>
    public int Searches { get; }

    /// <summary>Whether a request that lacks the key satisfies this condition.</summary>
    public bool HoldsIfAbsent
    {
        get
        {
            if (_operator.Comparison == Comparison.Null)
            {
                return _booleans.Contains(true);
            }

            return _ifExists || MustAllSatisfy;
        }
    }

    /// <summary>Whether it holds only for the values that it lists, and none of those is a bare wildcard.</summary>
    public bool RequiresListedValue =>
        !_operator.IsNegated
        && !HoldsIfAbsent
        && _operator.Comparison != Comparison.Null
        && !_patterns.Any(static pattern => pattern.Source.AsSpan().Trim("*?").IsEmpty);

    /// <summary>Whether the operator can ever find the value of the key among those of the policy.</summary>
    public bool SuitsKey =>
        _operator.Comparison switch
        {
            Comparison.Number => Key.Type is ConditionType.Number or ConditionType.Any,
            Comparison.Date => Key.Type is ConditionType.Date or ConditionType.Any,
            Comparison.Boolean => Key.Type is ConditionType.Boolean or ConditionType.Any,
            Comparison.Address => Key.Type is ConditionType.Address or ConditionType.Any,
            // As a string, a network never equals an address.
            _ => Key.Type != ConditionType.Address || !Values.Any(static value => value.Contains('/')),
        };

    /// <summary>Whether it admits only certain callers or networks, which keeps a statement from being public.</summary>
    public bool IsRestrictive
    {
        get
        {
            if (_operator.IsNegated || HoldsIfAbsent)
            {
                return false;
            }

            if (_operator.Comparison == Comparison.Address && Key.Type == ConditionType.Address)
            {
                return _networks.All(IsNarrow);
            }

            // A policy variable stands for the name of any user who makes the request.
            bool isIdentity = Key.Pattern is "aws:userid" or "aws:username" or Caller.ArnKey;
            bool isExact = _operator.Comparison is Comparison.Equal or Comparison.Arn or Comparison.Like;
            return isIdentity && isExact && !Values.Any(static value => value.AsSpan().ContainsAny("*?$"));
        }
    }

    /// <summary>Without a quantifier, a positive operator needs one value to pass, and a negated one needs all.</summary>
    private bool MustAllSatisfy =>
        _quantifier == Quantifier.ForAllValues || (_operator.IsNegated && _quantifier == Quantifier.None);

    /// <exception cref="S3Exception">A value of the request is too long to be searched.</exception>
    public bool Holds(AccessRequest request)
    {
        string[] actualValues = GetRequestValues(request);
        if (actualValues.Length == 0)
        {
            return HoldsIfAbsent;
        }

        if (_operator.Comparison == Comparison.Null)
        {
            return _booleans.Contains(false);
        }

        int satisfyingCount = 0;
        foreach (string actual in actualValues)
        {
            bool isSatisfying = IsListed(actual, request.Caller) != _operator.IsNegated;
            satisfyingCount += isSatisfying ? 1 : 0;
        }

        return MustAllSatisfy ? satisfyingCount == actualValues.Length : satisfyingCount > 0;
    }

    private static Quantifier ParseQuantifier(string text) =>
        text switch
        {
            "ForAnyValue" => Quantifier.ForAnyValue,
            "ForAllValues" => Quantifier.ForAllValues,
            _ => throw Policy.CreateError($"The set operator {text} is not supported."),
        };

    /// <summary>Whether a network is at most a /8 in IPv4, or a /32 in IPv6.</summary>
    private static bool IsNarrow(IPNetwork network)
    {
        bool isIpv6 = network.BaseAddress.GetAddressBytes().Length > 4;
        return network.PrefixLength >= (isIpv6 ? 32 : 8);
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

    private static bool? ParseBoolean(string text) => bool.TryParse(text, out bool value) ? value : null;

    /// <summary>Parses a number or, for an operator on dates, also ISO 8601 into seconds since the Unix epoch.</summary>
    private decimal? ParseOrdered(string text)
    {
        if (decimal.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out decimal number))
        {
            return number;
        }

        return _operator.Comparison == Comparison.Date ? IsoTime.TryParse(text) / 1000m : null;
    }

    private S3Exception CreateInvalidValue(string value) =>
        Policy.CreateError($"The value '{value}' is invalid for the operator {OperatorName}.");

    private string[] GetRequestValues(AccessRequest request)
    {
        if (Key.DescribesCaller)
        {
            return request.Caller.Attributes.GetValueOrDefault(KeyName, []);
        }

        bool hasKey =
            Key.BelongsTo(request.Action) || (request.MainAction is not null && Key.BelongsTo(request.MainAction));
        return hasKey ? request.GetValues(KeyName) : [];
    }

    /// <summary>Whether a value of the request matches any value of the policy, regardless of a negation.</summary>
    private bool IsListed(string actual, Caller caller) =>
        _operator.Comparison switch
        {
            Comparison.Number or Comparison.Date => IsNumberListed(ParseOrdered(actual)),
            Comparison.Address => IsAddressListed(actual),
            Comparison.Boolean => bool.TryParse(actual, out bool value) && _booleans.Contains(value),
            _ => IsTextListed(actual, caller),
        };

    private bool IsNumberListed(decimal? actual) =>
        actual is not null && _numbers.Any(expected => _operator.Accepts(actual.Value.CompareTo(expected)));

    private bool IsAddressListed(string actual) =>
        IPAddress.TryParse(actual, out IPAddress? address) && _networks.Any(network => network.Contains(address));

    private bool IsTextListed(string actual, Caller caller)
    {
        if (Searches > 0 && actual.Length > MaxSearchedLength)
        {
            throw new S3Exception(
                S3Error.AccessDenied,
                $"A policy tests {KeyName}, whose value can therefore have only {MaxSearchedLength} characters."
            );
        }

        foreach (WildcardPattern pattern in _patterns)
        {
            bool isMatch =
                _operator.Comparison == Comparison.EqualIgnoringCase
                    ? actual.Equals(pattern.Expand(caller), StringComparison.OrdinalIgnoreCase)
                    : pattern.Matches(actual, caller);
            if (isMatch)
            {
                return true;
            }
        }

        return false;
    }
}
