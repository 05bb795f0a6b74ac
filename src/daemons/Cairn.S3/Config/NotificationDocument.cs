using System.Net;
using System.Text;
using Cairn.Buckets.Events;

namespace Cairn.S3.Config;

/// <summary>Converts between the XML of a notification configuration and the rules that a bucket stores.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Configuring event notifications using object key name filtering".</remarks>
internal static class NotificationDocument
{
    public const string Root = "NotificationConfiguration";

    private const string Topic = "Topic";
    private const string Queue = "Queue";
    private const string Function = "CloudFunction";

    /// <summary>The element of a rule is named after its kind, followed by this.</summary>
    private const string RuleSuffix = "Configuration";

    private const int MaxRules = 100;
    private const int MaxIdLength = 255;
    private const int MaxArnLength = 255;
    private const int MaxFilterBytes = 1024;

    /// <summary>
    /// A commit can have an event for each endpoint, and each needs a lock while its events are sent.
    /// </summary>
    private const int MaxEndpoints = 16;

    /// <summary>Validates a document. Whether its endpoints exist is left to the caller.</summary>
    /// <param name="createId">Returns the ID for a rule that has none.</param>
    public static List<NotificationRule> Parse(XElement xml, Func<string> createId)
    {
        Require(xml.Find("EventBridgeConfiguration") is null, NotImplemented, "EventBridge is not implemented.");
        xml.Allow(Topic + RuleSuffix, Queue + RuleSuffix, Function + RuleSuffix);
        Require(xml.Elements().Count() <= MaxRules, InvalidArgument, $"A bucket can have {MaxRules} configurations.");

        List<NotificationRule> rules = [];
        foreach (XElement element in xml.Elements())
        {
            NotificationRule rule = ParseRule(element, createId);
            RequireDistinct(rule, rules);
            rules.Add(rule);
        }

        int endpointCount = rules.DistinctBy(static rule => rule.Endpoint).Count();
        Require(endpointCount <= MaxEndpoints, InvalidArgument, $"A bucket can have {MaxEndpoints} destinations.");
        return rules;
    }

    public static XElement Format(IEnumerable<NotificationRule> rules) => Element(Root, rules.Select(FormatRule));

    private static XElement FormatRule(NotificationRule rule)
    {
        XElement result = Element(rule.Kind + RuleSuffix, Element("Id", rule.Id), Element(rule.Kind, rule.Arn));
        result.Add(rule.Events.Select(static type => Element("Event", type)));
        if (rule.Filters.Count > 0)
        {
            IEnumerable<XElement> filters = rule.Filters.Select(static filter =>
                Element("FilterRule", Element("Name", filter.Name), Element("Value", filter.Value))
            );
            result.Add(Element("Filter", Element("S3Key", filters)));
        }

        return result;
    }

    private static NotificationRule ParseRule(XElement xml, Func<string> createId)
    {
        string kind = xml.Name.LocalName[..^RuleSuffix.Length];
        xml.Allow("Id", kind, "Event", "Filter");

        string? id = xml.FindText("Id");
        string arn = xml.FindText(kind) ?? "";
        NotificationRule rule = new()
        {
            Id = string.IsNullOrEmpty(id) ? createId() : id,
            Kind = kind,
            Arn = arn,
            Endpoint = ParseEndpoint(kind, arn),
            Events = { xml.Elements("Event").Select(ParseEventType).Distinct() },
        };
        Require(rule.Id.Length <= MaxIdLength, InvalidArgument, $"An ID can have {MaxIdLength} characters.");
        Require(rule.Events.Count > 0, MalformedXML, "The element Event is missing.");

        XElement? filters = xml.Find("Filter")?.Allow("S3Key").Find("S3Key")?.Allow("FilterRule");
        foreach (XElement filter in filters?.Elements() ?? [])
        {
            AddFilter(rule, filter);
        }

        return rule;
    }

    /// <summary>Returns the name of the endpoint in an ARN. The region and the account are ignored.</summary>
    private static string ParseEndpoint(string kind, string arn)
    {
        Require(arn.Length <= MaxArnLength, InvalidArgument, $"An ARN can have {MaxArnLength} characters.");
        string name = (kind, arn.Split(':')) switch
        {
            (Topic, ["arn", "aws", "sns", _, _, string topic]) => topic,
            (Queue, ["arn", "aws", "sqs", _, _, string queue]) => queue,
            (Queue, ["arn", "minio", "sqs", _, string target, "webhook"]) => target,
            (Function, ["arn", "aws", "lambda", _, _, "function", string function]) => function,
            _ => "",
        };
        Require(
            EndpointDirectory.IsValidName(name),
            InvalidArgument,
            $"The ARN '{arn}' is not valid for a {kind}. Use arn:aws:sns:::NAME for a Topic, arn:aws:sqs:::NAME or "
                + "arn:minio:sqs::NAME:webhook for a Queue, and arn:aws:lambda:::function:NAME for a CloudFunction."
        );
        return name;
    }

    private static string ParseEventType(XElement xml)
    {
        string type = xml.Value;
        bool isSupported = !xml.HasElements && EventNames.All.Any(name => NotificationRules.Includes(type, name));
        Require(isSupported, InvalidArgument, $"The event '{type}' is not supported for notifications.");
        return type;
    }

    private static void AddFilter(NotificationRule rule, XElement xml)
    {
        xml.Allow("Name", "Value");
        string name = xml.FindText("Name") ?? "";
        string value = xml.FindText("Value") ?? throw new S3Exception(MalformedXML, "The element Value is missing.");
        bool isPrefix = name.Equals("prefix", StringComparison.OrdinalIgnoreCase);
        bool isSuffix = name.Equals("suffix", StringComparison.OrdinalIgnoreCase);
        Require(isPrefix || isSuffix, InvalidArgument, "The name of a filter rule must be either prefix or suffix.");

        bool isRepeated = rule.Filters.Any(other => other.Name.Equals(name, StringComparison.OrdinalIgnoreCase));
        Require(!isRepeated, InvalidArgument, $"Cannot specify more than one {name} rule in a filter.");
        Require(
            Encoding.UTF8.GetByteCount(value) <= MaxFilterBytes,
            InvalidArgument,
            $"The value of a filter rule can have {MaxFilterBytes} bytes."
        );

        // A client that writes an asterisk means a wildcard, and would silently get no events.
        Require(
            !value.Contains('*', StringComparison.Ordinal),
            InvalidArgument,
            "A filter rule cannot have a wildcard."
        );

        // AWS expects the values to be URL-encoded, and MinIO does not.
        string decoded = rule.Arn.HasPrefix("arn:minio:") ? value : WebUtility.UrlDecode(value);
        rule.Filters.Add(new Pair { Name = name, Value = value });
        if (isPrefix)
        {
            rule.Prefix = decoded;
        }
        else
        {
            rule.Suffix = decoded;
        }
    }

    /// <summary>
    /// AWS refuses any overlap, because its topics can have several subscribers. Endpoints cannot, so rules for
    /// different endpoints may overlap here, as they may in MinIO.
    /// </summary>
    private static void RequireDistinct(NotificationRule rule, List<NotificationRule> others)
    {
        foreach (NotificationRule other in others)
        {
            Require(other.Id != rule.Id, InvalidArgument, "The same ID is used for several configurations.");
            if (other.Endpoint == rule.Endpoint && NotificationRules.Overlap(other, rule))
            {
                throw new S3Exception(
                    InvalidArgument,
                    $"Configuration is ambiguously defined: '{other.Id}' and '{rule.Id}' have the same destination, "
                        + "a common event type, and overlapping prefixes and suffixes."
                );
            }
        }
    }
}
