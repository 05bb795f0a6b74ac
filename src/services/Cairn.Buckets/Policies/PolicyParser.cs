using System.Collections;
using System.Text.Json;

namespace Cairn.Buckets.Policies;

/// <summary>Parses one policy. What it cannot parse becomes the <see cref="Policy.Problem"/> of the result.</summary>
internal sealed class PolicyParser(PolicyKind kind)
{
    private static readonly JsonDocumentOptions JsonOptions = new() { AllowDuplicateProperties = false };

    private static readonly string[] LowercaseActions =
    [
        .. PolicyActions.All.Select(static action => action.Name.ToLowerInvariant()),
    ];

    private readonly List<PolicyStatement> _statements = [];
    private readonly HashSet<string> _sids = [];
    private int _searches;
    private int _values;
    private string? _problem;
    private bool _hasUnreadableDenial;

    /// <summary>Whether to apply the rules on versions and Sids, which a policy of release 0.1 may break.</summary>
    public bool IsNew { get; init; }

    public static bool Matches(WildcardPattern lowercasePattern, PolicyAction action) =>
        lowercasePattern.CanMatch(LowercaseActions[action.Index]);

    public Policy Parse(string json)
    {
        try
        {
            ParseDocument(json);
        }
        catch (Exception e) when (IsMalformed(e))
        {
            string problem = e is S3Exception ? e.Message : $"A policy must be a JSON object: {e.Message}";
            return new Policy([], problem, hasUnreadableDenial: true) { Document = json };
        }

        return new Policy([.. _statements], _problem, _hasUnreadableDenial) { Document = json };
    }

    /// <summary>A JSON value of an unexpected kind causes an InvalidOperationException when it is read.</summary>
    private static bool IsMalformed(Exception e) =>
        e is S3Exception or JsonException or InvalidOperationException or ArgumentException;

    /// <summary>Refuses an object that has any property other than these.</summary>
    private static void AllowOnly(JsonElement element, params string[] names)
    {
        foreach (JsonProperty property in element.EnumerateObject())
        {
            if (!names.Contains(property.Name))
            {
                throw Policy.CreateError($"The element {property.Name} is not supported here.");
            }
        }
    }

    private static JsonElement GetRequired(JsonElement element, string name)
    {
        if (!element.TryGetProperty(name, out JsonElement value))
        {
            throw Policy.CreateError($"The element {name} is missing.");
        }

        return value;
    }

    private static string? FindText(JsonElement element, string name) =>
        element.TryGetProperty(name, out JsonElement value) ? value.ToString() : null;

    private static bool IsAllow(JsonElement statement) => FindText(statement, "Effect") == "Allow";

    /// <summary>Returns the items of an array. A single value can take the place of an array.</summary>
    private static JsonElement[] GetItems(JsonElement element) =>
        element.ValueKind == JsonValueKind.Array ? [.. element.EnumerateArray()] : [element];

    private static string[] GetTexts(JsonElement element) => Array.ConvertAll(GetItems(element), GetText);

    private static string GetText(JsonElement item) =>
        item.ValueKind switch
        {
            JsonValueKind.String => item.GetString()!,
            JsonValueKind.Number or JsonValueKind.True or JsonValueKind.False => item.GetRawText(),
            _ => throw Policy.CreateError("A value must be a string, or a list of strings."),
        };

    /// <summary>Parses an element such as Action, or its negation, NotAction.</summary>
    private static Selector<T> ParseSelector<T>(JsonElement statement, string name, Func<JsonElement, T[]> parse)
    {
        bool isNegated = statement.TryGetProperty($"Not{name}", out JsonElement negated);
        if (isNegated && statement.TryGetProperty(name, out _))
        {
            throw Policy.CreateError($"A statement cannot have both {name} and Not{name}.");
        }

        JsonElement items = isNegated ? negated : GetRequired(statement, name);
        return new Selector<T>(parse(items), isNegated);
    }

    private static WildcardPattern[] ParseActions(JsonElement element) =>
        Array.ConvertAll(GetTexts(element), static text => WildcardPattern.Parse(text.ToLowerInvariant()));

    private static WildcardPattern[] ParseResources(JsonElement element) =>
        Array.ConvertAll(GetTexts(element), static text => WildcardPattern.Parse(Arns.Normalize(text)));

    private static BitArray SelectActions(Selector<WildcardPattern> patterns)
    {
        BitArray selected = new(PolicyActions.All.Count);
        foreach (WildcardPattern pattern in patterns.Items)
        {
            bool hasMatch = false;
            foreach (PolicyAction action in PolicyActions.All.Where(action => Matches(pattern, action)))
            {
                selected[action.Index] = true;
                hasMatch = true;
            }

            // A misspelled action would silently disable a Deny.
            if (!hasMatch || pattern.HasVariables)
            {
                throw Policy.CreateError($"The action {pattern.Source} does not exist.");
            }
        }

        return patterns.IsNegated ? selected.Not() : selected;
    }

    /// <summary>Parses the Condition element, which has the form {"OPERATOR": {"KEY": VALUES}}.</summary>
    private static PolicyCondition[] ParseConditions(JsonElement statement)
    {
        if (!statement.TryGetProperty("Condition", out JsonElement operators))
        {
            return [];
        }

        List<PolicyCondition> conditions = [];
        foreach (JsonProperty comparison in operators.EnumerateObject())
        {
            foreach (JsonProperty key in comparison.Value.EnumerateObject())
            {
                conditions.Add(new PolicyCondition(comparison.Name, key.Name, GetTexts(key.Value)));
            }
        }

        return [.. conditions];
    }

    /// <summary>Parses *, the name of a user, or an ARN, into a name as in <see cref="Caller.Principals"/>.</summary>
    private static string ParsePrincipal(string text)
    {
        if (text == PolicyStatement.Everyone)
        {
            return text;
        }

        if (text is Arns.Account or $"arn:aws:iam::{Arns.Account}:root")
        {
            return PolicyStatement.AccountRoot;
        }

        string? name = Arns.Normalize(text).Split(':') switch
        {
            [string user] => AsUser(user),
            // In arn:aws:iam::NAME:root, a user takes the place of an account, as in Ceph's RGW.
            ["arn", "aws", "iam", "", string user, "root"] => AsUser(user),
            ["arn", "aws", "iam", "", "", string path] => AsUserOrRole(path),
            ["arn", "aws", "sts", "", "", string path] => AsSession(path),
            _ => null,
        };
        return name
            ?? throw Policy.CreateError(
                $"The principal '{text}' is not *, {Arns.IamPrefix}user/NAME or {Arns.IamPrefix}role/NAME."
            );
    }

    private static string? AsUser(string name) => name.Contains('/', StringComparison.Ordinal) ? null : name;

    /// <summary>The path of a user or a role, which precedes its name, does not identify it.</summary>
    private static string? AsUserOrRole(string path) =>
        path.Split('/') switch
        {
            ["user", .., string name] => name,
            ["role", .., string name] => $"role/{name}",
            _ => null,
        };

    private static string? AsSession(string path) => path.Split('/') is ["assumed-role", _, _] ? path : null;

    private static string ParseProvider(string text)
    {
        const string Prefix = Arns.IamPrefix + "oidc-provider/";
        string arn = Arns.Normalize(text);
        if (!arn.StartsWith(Prefix, StringComparison.Ordinal))
        {
            throw Policy.CreateError($"The federated principal '{text}' is not {Prefix}HOST/PATH.");
        }

        return arn[Arns.IamPrefix.Length..];
    }

    private void ParseDocument(string json)
    {
        if (json.Length > Policy.MaxLength)
        {
            throw Policy.CreateError("A policy can have 20 KiB.");
        }

        using JsonDocument document = JsonDocument.Parse(json, JsonOptions);
        JsonElement root = document.RootElement;
        AllowOnly(root, "Version", "Id", "Statement");
        if (IsNew && FindText(root, "Version") is not (null or "2012-10-17" or "2008-10-17"))
        {
            throw Policy.CreateError("The version of a policy must be 2012-10-17.");
        }

        JsonElement[] statements = GetItems(GetRequired(root, "Statement"));
        // If a stored policy exceeds a limit, it is better to lose an Allow than a Deny.
        foreach ((int index, JsonElement statement) in statements.Index().OrderBy(static entry => IsAllow(entry.Item)))
        {
            AddStatement(statement, number: index + 1);
        }
    }

    private void AddStatement(JsonElement json, int number)
    {
        string? sid = FindText(json, "Sid");
        string label = string.IsNullOrEmpty(sid) ? $"Statement {number}" : $"Statement '{sid}'";
        try
        {
            if (IsNew && !string.IsNullOrEmpty(sid) && !_sids.Add(sid))
            {
                throw Policy.CreateError("Another statement has the same Sid.");
            }

            PolicyStatement statement = ParseStatement(json, label);
            ChargeToLimits(statement);
            _statements.Add(statement);
        }
        catch (Exception e) when (IsMalformed(e))
        {
            string reason = e is S3Exception ? e.Message : "An element has the wrong type.";
            _problem ??= $"{label}: {reason}";
            _hasUnreadableDenial |= !IsAllow(json);
        }
    }

    private void ChargeToLimits(PolicyStatement statement)
    {
        if (_searches + statement.Searches > Policy.MaxSearches)
        {
            throw Policy.CreateError(
                $"A policy can need {Policy.MaxSearches} searches. Each variable and each text between two stars needs "
                    + "one, and such a text with a question mark needs one for each of its characters."
            );
        }

        if (_values + statement.ValueCount > Policy.MaxValues)
        {
            throw Policy.CreateError(
                $"A policy can have {Policy.MaxValues} principals, actions, resources and values."
            );
        }

        _searches += statement.Searches;
        _values += statement.ValueCount;
    }

    private PolicyStatement ParseStatement(JsonElement json, string label)
    {
        bool hasPrincipals = kind != PolicyKind.Identity;
        bool hasResources = kind != PolicyKind.Trust;
        string[] principalElements = hasPrincipals ? ["Principal", "NotPrincipal"] : [];
        string[] resourceElements = hasResources ? ["Resource", "NotResource"] : [];
        AllowOnly(
            json,
            ["Sid", "Effect", "Action", "NotAction", "Condition", .. principalElements, .. resourceElements]
        );

        string? effect = FindText(json, "Effect");
        if (effect is not ("Allow" or "Deny"))
        {
            throw Policy.CreateError("The effect must be Allow or Deny.");
        }

        Selector<string>? principals = hasPrincipals ? ParseSelector(json, "Principal", ParsePrincipals) : null;
        if (effect == "Allow" && principals is { IsNegated: true })
        {
            throw Policy.CreateError("NotPrincipal cannot be used with Allow.");
        }

        Selector<WildcardPattern> actions = ParseSelector(json, "Action", ParseActions);
        return new PolicyStatement
        {
            Label = label,
            IsAllow = effect == "Allow",
            Principals = principals,
            ActionPatterns = actions,
            Actions = SelectActions(actions),
            Resources = hasResources ? ParseSelector(json, "Resource", ParseResources) : null,
            Conditions = ParseConditions(json),
        };
    }

    private string[] ParsePrincipals(JsonElement element)
    {
        if (element.ValueKind != JsonValueKind.Object)
        {
            return Array.ConvertAll(GetTexts(element), ParsePrincipal);
        }

        AllowOnly(element, kind == PolicyKind.Trust ? ["AWS", "Federated"] : ["AWS"]);
        List<string> names = [];
        foreach (JsonProperty property in element.EnumerateObject())
        {
            Func<string, string> parse = property.Name == "AWS" ? ParsePrincipal : ParseProvider;
            names.AddRange(GetTexts(property.Value).Select(parse));
        }

        return [.. names];
    }
}
