using Cairn.Buckets.Events;
using Cairn.S3.Config;
using Cairn.S3.Hosting;

namespace Cairn.S3.Api;

/// <summary>The operations on the notification rules of a bucket, and the events that other operations cause.</summary>
internal static class NotificationApi
{
    /// <summary>
    /// The events of the operations that create or change a version. The bucket names those of deletions.
    /// </summary>
    private static readonly Dictionary<string, string> EventsByOperation = new()
    {
        ["PutObject"] = EventNames.Put,
        ["PostObject"] = EventNames.Posted,
        ["CopyObject"] = EventNames.Copied,
        ["CompleteMultipartUpload"] = EventNames.Completed,
        ["PutObjectTagging"] = EventNames.TagsSet,
        ["DeleteObjectTagging"] = EventNames.TagsDeleted,
        ["PutObjectAcl"] = EventNames.AclSet,
    };

    public static Task GetAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "GetBucketNotification");
        return call.Response.WriteAsync(NotificationDocument.Format(call.Config.Record.Notifications));
    }

    /// <summary>Replaces the rules. A document without rules ends the notifications.</summary>
    public static async Task PutAsync(S3Call call)
    {
        S3Authorizer.Authorize(call, "PutBucketNotification");
        XElement xml = await call.Body.ReadXmlAsync(NotificationDocument.Root);
        List<NotificationRule> rules = NotificationDocument.Parse(xml, createId: static () => $"{Guid.NewGuid()}");
        foreach (NotificationRule rule in rules.DistinctBy(static rule => rule.Endpoint))
        {
            // Both cases get the same error, so that a user cannot find the names of other users' endpoints.
            EndpointRecord? endpoint = await call.View.FindEndpointAsync(rule.Endpoint, call.Token);
            Require(
                endpoint is not null && EndpointDirectory.Admits(endpoint, call.Config.Record.Owner),
                InvalidArgument,
                $"Unable to validate the destination {rule.Arn}: the administrator has not defined an endpoint "
                    + $"'{rule.Endpoint}' for the owner of the bucket."
            );
        }

        await BucketApi.UpdateAsync(call, bucket =>
        {
            bucket.Notifications.Clear();
            bucket.Notifications.Add(rules);
        });
    }

    /// <summary>Makes the writes of a request cause events, if its bucket has rules.</summary>
    public static void EnableEvents(S3Call call, string operationName)
    {
        if (call.Bucket.Record.Notifications.Count > 0)
        {
            call.Bucket.DescribeRequest = CreateDescriber(call, EventsByOperation.GetValueOrDefault(operationName, ""));
        }
    }

    /// <summary>The request is described when it writes, because the user of a form is not known before.</summary>
    private static Func<EventRecord> CreateDescriber(S3Call call, string eventName) =>
        () =>
            new EventRecord
            {
                Name = eventName,
                Principal = call.User ?? "Anonymous",
                SourceAddress = S3Gateway.GetClientAddress(call.Http) ?? "",
                RequestId = call.Http.Response.Headers["x-amz-request-id"].ToString(),
            };
}
