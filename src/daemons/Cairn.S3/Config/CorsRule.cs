namespace Cairn.S3.Config;

/// <summary>A rule for cross-origin requests.</summary>
internal sealed record CorsRule(
    string[] Origins,
    string[] Methods,
    string[] Headers,
    string[] Exposed,
    long? MaxAgeSeconds
)
{
    private const int MaxRules = 100;
    private const int MaxPatternLength = 512;

    public static CorsRule[] ParseAll(XElement configuration)
    {
        CorsRule[] rules = [.. configuration.Allow("CORSRule").Elements().Select(Parse)];
        Require(rules.Length is > 0 and <= MaxRules, MalformedXML, "A CORS configuration has 1 to 100 rules.");
        return rules;
    }

    public bool Matches(string origin, string method, string[] headers) =>
        Methods.Contains(method)
        && Origins.Any(pattern => IsMatch(origin, pattern, StringComparison.Ordinal))
        && headers.All(header => Headers.Any(pattern => IsMatch(header, pattern, StringComparison.OrdinalIgnoreCase)));

    /// <summary>Matches a pattern that has at most one wildcard, which stands for any text.</summary>
    private static bool IsMatch(ReadOnlySpan<char> text, ReadOnlySpan<char> pattern, StringComparison comparison)
    {
        int star = pattern.IndexOf('*');
        if (star < 0)
        {
            return text.Equals(pattern, comparison);
        }

        return text.Length >= pattern.Length - 1
            && text.StartsWith(pattern[..star], comparison)
            && text.EndsWith(pattern[(star + 1)..], comparison);
    }

    /// <summary>Parses and validates one CORSRule element.</summary>
    private static CorsRule Parse(XElement xml)
    {
        xml.Allow("ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds");
        CorsRule rule = new(
            GetTexts(xml, "AllowedOrigin"),
            GetTexts(xml, "AllowedMethod"),
            GetTexts(xml, "AllowedHeader"),
            GetTexts(xml, "ExposeHeader"),
            xml.FindNumber("MaxAgeSeconds")
        );

        Require(
            rule.Origins.Length > 0 && rule.Methods.Length > 0,
            MalformedXML,
            "A CORS rule needs an origin and a method."
        );
        Require(
            rule.Methods.All(static method => method is "GET" or "PUT" or "POST" or "DELETE" or "HEAD"),
            InvalidRequest,
            "A CORS rule has an invalid method."
        );
        Require(
            rule.Origins.Concat(rule.Headers).Concat(rule.Exposed).All(IsValidPattern),
            InvalidRequest,
            "An origin or a header in a CORS rule has up to 512 printable characters, and at most one wildcard."
        );
        return rule;
    }

    private static string[] GetTexts(XElement xml, string name) => [.. xml.Elements(name).Select(static e => e.Value)];

    private static bool IsValidPattern(string text)
    {
        bool isPrintable = text.All(static c => c is > ' ' and <= '~');
        return isPrintable && text.Length <= MaxPatternLength && text.Count('*') <= 1;
    }
}
