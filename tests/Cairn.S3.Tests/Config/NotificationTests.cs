using System.Text;
using System.Text.Json.Nodes;
using Cairn.Buckets.Events;
using Cairn.S3.Config;
using Cairn.S3.Events;

namespace Cairn.S3.Tests.Config;

public sealed class NotificationTests
{
    private const string Arn = "arn:aws:sqs:::hook";
    private const string Created = "s3:ObjectCreated:*";

    public static TheoryData<S3Error, string> InvalidDocuments =>
        new()
        {
            { S3Error.InvalidArgument, Rule(type: "s3:ObjectAccessed:*") },
            { S3Error.InvalidArgument, Rule(type: "s3:ObjectCreated:P*") },
            { S3Error.InvalidArgument, Rule(type: "s3:*") },
            { S3Error.InvalidArgument, Rule(type: "ObjectCreated:Put") },
            { S3Error.InvalidArgument, Rule(arn: "arn:aws:sns:::hook") },
            { S3Error.InvalidArgument, Rule(arn: "arn:minio:sqs::hook:kafka") },
            { S3Error.InvalidArgument, Rule(arn: "arn:aws:sqs:::a/b") },
            { S3Error.InvalidArgument, Rule(arn: "http://169.254.169.254/") },
            { S3Error.InvalidArgument, Rule(filters: ["infix=a"]) },
            { S3Error.InvalidArgument, Rule(filters: ["prefix=a", "Prefix=b"]) },
            { S3Error.InvalidArgument, Rule(filters: ["suffix=*.jpg"]) },
            { S3Error.InvalidArgument, Rule() + Rule(type: "s3:ObjectCreated:Put", filters: ["prefix=a"]) },
            { S3Error.InvalidArgument, Rule(filters: ["suffix=.jpg"]) + Rule(filters: ["prefix=a", "suffix=jpg"]) },
            { S3Error.InvalidArgument, string.Concat(Enumerable.Range(0, 17).Select(static i => Rule($"{Arn}{i}"))) },
            { S3Error.MalformedXML, $"<QueueConfiguration><Queue>{Arn}</Queue></QueueConfiguration>" },
            { S3Error.MalformedXML, "<WebhookConfiguration/>" },
            { S3Error.NotImplemented, "<EventBridgeConfiguration/>" },
        };

    [Theory]
    [MemberData(nameof(InvalidDocuments))]
    public void An_invalid_configuration_is_refused(S3Error expected, string rules) =>
        Assert.Equal(expected, Assert.Throws<S3Exception>(() => Parse(rules)).Error);

    [Theory]
    [InlineData("Topic", "arn:aws:sns:eu-west-1:123456789012:hook")]
    [InlineData("Queue", "arn:aws:sqs:::hook")]
    [InlineData("Queue", "arn:minio:sqs::hook:webhook")]
    [InlineData("CloudFunction", "arn:aws:lambda:::function:hook")]
    public void An_ARN_names_an_endpoint_and_its_rule_is_returned_as_it_was_sent(string kind, string arn)
    {
        List<NotificationRule> rules = Parse(
            Rule(arn, filters: ["Prefix=a+b"]).Replace("Queue", kind, StringComparison.Ordinal)
        );

        Assert.Equal("hook", rules.Single().Endpoint);
        Assert.Equal(rules, NotificationDocument.Parse(NotificationDocument.Format(rules), static () => "another ID"));
    }

    [Fact]
    public void Rules_can_differ_in_just_their_endpoint_event_prefix_or_suffix()
    {
        string[] filters = ["prefix=a", "suffix=.jpg"];
        string rules =
            Rule(filters: filters)
            + Rule(arn: "arn:aws:sqs:::other", filters: filters)
            + Rule(type: "s3:ObjectRemoved:*", filters: filters)
            + Rule(filters: ["prefix=b", "suffix=.jpg"])
            + Rule(filters: ["prefix=a", "suffix=.png"]);

        Assert.Equal(5, Parse(rules).Count);
    }

    [Theory]
    [InlineData(Arn, EventNames.Copied, "a b/c.jpg", true)]
    [InlineData(Arn, EventNames.Deleted, "a b/c.jpg", false)]
    [InlineData(Arn, EventNames.Put, "a b/c.JPG", false)]
    [InlineData(Arn, EventNames.Put, "a+b/c.jpg", false)]
    [InlineData("arn:minio:sqs::hook:webhook", EventNames.Put, "a+b/c.jpg", true)]
    public void A_rule_selects_by_event_prefix_and_suffix(string arn, string eventName, string key, bool expected)
    {
        NotificationRule rule = Parse(Rule(arn, filters: ["prefix=a+b/", "suffix=.jpg"])).Single();

        Assert.Equal(expected, NotificationRules.Matches(rule, eventName, key));
    }

    [Fact]
    public void A_message_has_the_structure_that_AWS_documents()
    {
        const string Expected = """
            {"Records": [{
              "eventVersion": "2.1", "eventSource": "aws:s3", "awsRegion": "eu-west-1",
              "eventTime": "1970-01-01T00:00:01.500Z", "eventName": "ObjectCreated:Put",
              "userIdentity": {"principalId": "bob"}, "requestParameters": {"sourceIPAddress": "192.0.2.1"},
              "responseElements": {"x-amz-request-id": "R", "x-amz-id-2": "R"},
              "s3": {
                "s3SchemaVersion": "1.0", "configurationId": "rule",
                "bucket": {"name": "photos", "ownerIdentity": {"principalId": "alice"}, "arn": "arn:aws:s3:::photos"},
                "object": {"key": "a/red+flower%2B.jpg", "size": 0, "eTag": "E", "versionId": "V", "sequencer": "0A"}
              }
            }]}
            """;
        BucketRecord bucket = new()
        {
            Name = "photos",
            Owner = "alice",
            Documents = { ["location"] = "eu-west-1" },
        };
        EventRecord record = new()
        {
            Name = EventNames.Put,
            TimeMs = 1500,
            RuleId = "rule",
            Principal = "bob",
            SourceAddress = "192.0.2.1",
            RequestId = "R",
            VersionId = "V",
            Size = 0,
            Etag = "E",
        };

        ReadOnlyMemory<byte> message = EventMessage.Format(bucket, new("a/red flower+.jpg", "hook", "0A", record));

        Assert.Equal(JsonNode.Parse(Expected)!.ToJsonString(), JsonNode.Parse(message.Span)!.ToJsonString());
    }

    [Fact]
    public void The_backlog_is_its_last_count_plus_what_was_recorded_since_that_count_began()
    {
        BacklogEstimate estimate = new(limit: 2, TimeProvider.System);
        estimate.AddRecorded("hook");
        Assert.True(estimate.TryBeginCount());
        Assert.False(estimate.TryBeginCount());
        estimate.AddRecorded("hook");

        estimate.EndCount(new Dictionary<string, EventBacklog> { ["hook"] = new(Count: 1, OldestMs: 0, "k") });
        Assert.False(estimate.HasRoom("hook"));
        Assert.True(estimate.HasRoom("other"));

        estimate.TryBeginCount();
        estimate.EndCount(counted: null);
        Assert.False(estimate.HasRoom("hook"));

        estimate.TryBeginCount();
        estimate.EndCount(new Dictionary<string, EventBacklog>());
        Assert.True(estimate.HasRoom("hook"));
    }

    /// <param name="filters">Each is a name, an equals sign and a value.</param>
    private static string Rule(string arn = Arn, string type = Created, string[]? filters = null)
    {
        IEnumerable<string> filterRules = (filters ?? [])
            .Select(static filter => filter.Split('='))
            .Select(static pair => $"<FilterRule><Name>{pair[0]}</Name><Value>{pair[1]}</Value></FilterRule>");
        return $"<QueueConfiguration><Queue>{arn}</Queue><Event>{type}</Event>"
            + $"<Filter><S3Key>{string.Concat(filterRules)}</S3Key></Filter></QueueConfiguration>";
    }

    private static List<NotificationRule> Parse(string rules)
    {
        const string Root = NotificationDocument.Root;
        byte[] document = Encoding.UTF8.GetBytes($"<{Root}>{rules}</{Root}>");
        return NotificationDocument.Parse(S3Xml.ParseXml(document, Root), static () => $"{Guid.NewGuid()}");
    }
}
