using Cairn.Admin.S3;
using Cairn.Common;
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
    private static readonly ActionField[] NewUser =
    [
        User,
        Text("--display-name", "Display name"),
        Text("--email", "Email address"),
        Flag("--policy-only", "Allow only what policies allow"),
        List("--attach", "Policies", "readwrite"),
    ];
    private static readonly ActionField[] NewKey =
    [
        User,
        List("--bucket", "Only these buckets"),
        Text("--prefix", "Only this prefix"),
        Flag("--read-only", "Only reading"),
        Text("--expires", "Expires after", "30d"),
    ];

    public static ConsoleAction[] All { get; } =
    [
        new("s3 user create", "Create user", NewUser, PlanNewUserAsync) { ManagesAccess = true },
        new("s3 user suspend", "Suspend", [User], PlanSuspendAsync),
        new("s3 user resume", "Resume", [User], PlanResumeAsync),
        new("s3 user rm", "Remove user", [User], PlanUserRemovalAsync),
        new("s3 key create", "Add key", NewKey, PlanNewKeyAsync) { ManagesAccess = true },
        new("s3 key rm", "Remove key", [User, Text("key", "Access key")], PlanKeyRemovalAsync),
        new("s3 quota user", "Set quota", [User, .. Limits], PlanUserQuotaAsync),
        new("s3 quota bucket", "Set quota", [Text("bucket", "Bucket"), .. Limits], PlanBucketQuotaAsync),
    ];

    private static Task<ActionPlan> PlanNewUserAsync(PlanContext context)
    {
        return new ActionPlan(CreateAsync, $"The user gets an access key. {ShownOnce}");

        async Task<string> CreateAsync(ActionRun run)
        {
            S3UserSettings settings = new(context.Arguments.Find("display-name"), context.Arguments.Find("email"))
            {
                IsPolicyOnly = context.Arguments.IsSet("policy-only"),
            };
            S3UserCreation creation = new() { Policies = context.Arguments.GetList("attach") };
            S3Credentials? key = await context.Admin.S3Identities.CreateUserAsync(
                context["user"],
                settings,
                creation,
                run.Token
            );
            return Format(key!);
        }
    }

    private static async Task<ActionPlan> PlanSuspendAsync(PlanContext context)
    {
        ResourceReference user = await ResolveUserAsync(context);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.SetUserAsync(user, new S3UserSettings(IsSuspended: true), token),
            $"suspended the user {user}",
            "The user's keys and buckets are blocked. Nothing is deleted."
        );
        return plan.BoundTo(user);
    }

    private static async Task<ActionPlan> PlanResumeAsync(PlanContext context)
    {
        ResourceReference user = await ResolveUserAsync(context);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.SetUserAsync(user, new S3UserSettings(IsSuspended: false), token),
            $"resumed the user {user}"
        );
        return plan.BoundTo(user);
    }

    private static async Task<ActionPlan> PlanUserRemovalAsync(PlanContext context)
    {
        ResourceReference user = await ResolveUserAsync(context);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.RemoveUserAsync(user, token),
            $"removed the user {user}",
            "All of the user's keys are lost. First transfer or remove the user's buckets."
        );
        return plan.BoundTo(user).WithConfirmation(user.Name);
    }

    private static async Task<ActionPlan> PlanNewKeyAsync(PlanContext context)
    {
        ResourceReference user = await ResolveUserAsync(context);
        S3KeyOptions options = new()
        {
            Buckets = context.Arguments.GetList("bucket"),
            Prefix = context.Arguments.Find("prefix"),
            IsReadOnly = context.Arguments.IsSet("read-only"),
            Lifetime = context.Arguments.GetDuration("expires"),
        };
        return new ActionPlan(AddAsync, ShownOnce).BoundTo(user);

        async Task<string> AddAsync(ActionRun run)
        {
            S3Credentials key = await context.Admin.S3Keys.AddAsync(user, options, run.Token);
            return Format(key);
        }
    }

    private static async Task<ActionPlan> PlanKeyRemovalAsync(PlanContext context)
    {
        ResourceReference key = await context.Admin.S3.ResolveKeyAsync(context["user"], context["key"], context.Token);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.RemoveKeyAsync(context["user"], key, token),
            $"removed the access key {key}",
            "The key is lost. Programs that use it, and URLs that were presigned with it, stop working at once."
        );
        return plan.BoundTo(key).WithConfirmation(key.Name);
    }

    private static async Task<ActionPlan> PlanUserQuotaAsync(PlanContext context)
    {
        ResourceReference user = await ResolveUserAsync(context);
        S3Quota quota = GetQuota(context.Arguments);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.SetUserQuotaAsync(user, quota, token),
            $"set the quota of user {user}",
            QuotaEffect
        );
        return plan.BoundTo(user);
    }

    private static async Task<ActionPlan> PlanBucketQuotaAsync(PlanContext context)
    {
        ResourceReference bucket = await context.Admin.S3.ResolveBucketAsync(context["bucket"], context.Token);
        S3Quota quota = GetQuota(context.Arguments);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.S3.SetBucketQuotaAsync(bucket, quota, token),
            $"set the quota of bucket {bucket}",
            QuotaEffect
        );
        return plan.BoundTo(bucket);
    }

    private static Task<ResourceReference> ResolveUserAsync(PlanContext context) =>
        context.Admin.S3.ResolveUserAsync(context["user"], context.Token);

    private static S3Quota GetQuota(ActionArguments arguments) =>
        new(arguments.GetBytes("max-size"), arguments.GetNumber("max-objects"));

    /// <summary>The first line is the message, and the others are shown as text to copy.</summary>
    private static string Format(S3Credentials key) =>
        $"Created a key for {key.User}.\nStore it now:\n"
        + $"export AWS_ACCESS_KEY_ID={key.AccessKey}\nexport AWS_SECRET_ACCESS_KEY={key.SecretKey}";
}
