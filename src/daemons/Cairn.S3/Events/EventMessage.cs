using System.Buffers;
using System.Text.Encodings.Web;
using System.Text.Json;
using Cairn.Buckets.Events;

namespace Cairn.S3.Events;

/// <summary>Formats an event as the JSON document that AWS sends.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Event message structure".</remarks>
internal static class EventMessage
{
    /// <summary>The default encoder would also escape the plus signs in keys.</summary>
    private static readonly JsonWriterOptions Options = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    public static ReadOnlyMemory<byte> Format(BucketRecord bucket, QueuedEvent queued)
    {
        ArrayBufferWriter<byte> output = new();
        using (Utf8JsonWriter json = new(output, Options))
        {
            json.WriteStartObject();
            json.WriteStartArray("Records");
            WriteRecord(json, bucket, queued);
            json.WriteEndArray();
            json.WriteEndObject();
        }

        return output.WrittenMemory;
    }

    private static void WriteRecord(Utf8JsonWriter json, BucketRecord bucket, QueuedEvent queued)
    {
        EventRecord record = queued.Record;
        bool isOriginalType = record.Name.HasPrefix("ObjectCreated:") || record.Name.HasPrefix("ObjectRemoved:");

        json.WriteStartObject();
        json.WriteString("eventVersion", isOriginalType ? "2.1" : "2.3");
        json.WriteString("eventSource", "aws:s3");
        json.WriteString("awsRegion", bucket.Documents.GetValueOrDefault("location", "us-east-1"));
        json.WriteString("eventTime", FormatIsoTime(record.TimeMs));
        json.WriteString("eventName", record.Name);
        WriteWrapped(json, "userIdentity", "principalId", record.Principal);
        WriteWrapped(json, "requestParameters", "sourceIPAddress", record.SourceAddress);

        // Some parsers require the ID of the host. The ID of a request starts with that of its gateway.
        json.WriteStartObject("responseElements");
        json.WriteString("x-amz-request-id", record.RequestId);
        json.WriteString("x-amz-id-2", record.RequestId);
        json.WriteEndObject();

        json.WriteStartObject("s3");
        json.WriteString("s3SchemaVersion", "1.0");
        json.WriteString("configurationId", record.RuleId);
        WriteBucket(json, bucket);
        WriteObject(json, queued);
        json.WriteEndObject();

        json.WriteEndObject();
    }

    private static void WriteBucket(Utf8JsonWriter json, BucketRecord bucket)
    {
        json.WriteStartObject("bucket");
        json.WriteString("name", bucket.Name);
        WriteWrapped(json, "ownerIdentity", "principalId", bucket.Owner);
        json.WriteString("arn", $"arn:aws:s3:::{bucket.Name}");
        json.WriteEndObject();
    }

    private static void WriteObject(Utf8JsonWriter json, QueuedEvent queued)
    {
        EventRecord record = queued.Record;
        json.WriteStartObject("object");
        json.WriteString("key", EscapePath(queued.Key).Replace("%20", "+", StringComparison.Ordinal));
        if (record.HasSize)
        {
            json.WriteNumber("size", record.Size);
            json.WriteString("eTag", record.Etag);
        }

        if (record.VersionId.Length > 0)
        {
            json.WriteString("versionId", record.VersionId);
        }

        json.WriteString("sequencer", queued.Sequencer);
        json.WriteEndObject();
    }

    /// <summary>Writes an object that has a single member.</summary>
    private static void WriteWrapped(Utf8JsonWriter json, string objectName, string memberName, string value)
    {
        json.WriteStartObject(objectName);
        json.WriteString(memberName, value);
        json.WriteEndObject();
    }
}
