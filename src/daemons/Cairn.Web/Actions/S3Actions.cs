using Cairn.Admin.S3;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>The actions on the users, keys and quotas of the S3 gateway.</summary>
internal static class S3Actions
{
    private const string ShownOnce = "The secret key is shown only once.";
    private const string QuotaEffect = "These limits replace the present ones. An empty field means no limit.";

    private static readonly ActionField User = Text("user", "User");
    private static readonly ActionField[] Limits =
    [
        Text("--max-size", "Maximum size", "100GiB"),
        Text("--max-objects", "Maximum objects"),
    ];

    public static ConsoleAction[] All { get; } =
    [
        new(
            "s3 user create",
            "Create user",
            [User, Text("--display-name", "Display name"), Text("--email", "Email address")],
            static c => new ActionPlan(
                async job =>
                    Format(
                        await c.Admin.S3.CreateUserAsync(
                            c["user"],
                            new(c.Arguments.Find("display-name"), c.Arguments.Find("email")),
                            false,
                            job.Token
                        )
                    ),
                $"The user gets an access key. {ShownOnce}"
            )
        ),
        new("s3 user suspend", "Suspend", [User], static c =>
            ActionPlan.WithResult(
                token => c.Admin.S3.SetUserAsync(c["user"], new(IsSuspended: true), token),
                $"suspended the user {c["user"]}",
                "The user's keys and buckets are blocked. Nothing is deleted."
            )
        ),
        new("s3 user resume", "Resume", [User], static c =>
            ActionPlan.WithResult(
                token => c.Admin.S3.SetUserAsync(c["user"], new(IsSuspended: false), token),
                $"resumed the user {c["user"]}"
            )
        ),
        new("s3 user rm", "Remove user", [User], static c =>
            ActionPlan.WithResult(
                token => c.Admin.S3.RemoveUserAsync(c["user"], token),
                $"removed the user {c["user"]}",
                "All of the user's keys are lost. A user who owns buckets cannot be removed."
            ) with
            {
                Confirm = c["user"],
            }
        ),
        new("s3 key create", "Add key", [User], static c => new ActionPlan(
            async job => Format(await c.Admin.S3.AddKeyAsync(c["user"], null, job.Token)),
            ShownOnce
        )),
        new("s3 key rm", "Remove key", [User, Text("key", "Access key")], static c =>
            ActionPlan.WithResult(
                token => c.Admin.S3.RemoveKeyAsync(c["user"], c["key"], token),
                $"removed the access key {c["key"]}",
                "The key is lost. Programs that use it, and URLs that were presigned with it, stop working at once."
            ) with
            {
                Confirm = c["key"],
            }
        ),
        DefineQuota("user", User, static (s3, name, quota, token) => s3.SetUserQuotaAsync(name, quota, token)),
        DefineQuota("bucket", Text("bucket", "Bucket"), static (s3, name, quota, token) =>
            s3.SetBucketQuotaAsync(name, quota, token)
        ),
    ];

    private static string Format(S3Credentials key) =>
        $"Created a key for {key.User}.\nStore it now:\n"
        + $"export AWS_ACCESS_KEY_ID={key.AccessKey}\nexport AWS_SECRET_ACCESS_KEY={key.SecretKey}";

    private static ConsoleAction DefineQuota(
        string kind,
        ActionField name,
        Func<S3Admin, string, S3Quota, CancellationToken, Task> set
    ) => new($"s3 quota {kind}", "Set quota", [name, .. Limits], c =>
        {
            S3Quota quota = new(c.Arguments.GetBytes("max-size"), c.Arguments.GetNumber("max-objects"));
            return ActionPlan.WithResult(
                token => set(c.Admin.S3, c[kind], quota, token),
                $"set the quota of {kind} {c[kind]}",
                QuotaEffect
            );
        });
}
