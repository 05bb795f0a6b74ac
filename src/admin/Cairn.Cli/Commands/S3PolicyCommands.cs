using Cairn.Admin.S3;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 policy`.</summary>
internal static class S3PolicyCommands
{
    /// <summary>This is more than any document that the cluster accepts.</summary>
    private const int MaxDocumentChars = 64 << 10;

    public static Parameter<string[]> Attachments =>
        Texts("--attach POLICY", "Attach this stored or built-in policy. Can be repeated.");

    private static Parameter<string> PolicyName => Text("policy", "Name of the policy.");

    private static Parameter<string> Identity => Text("identity", "user/NAME, group/NAME or role/NAME.");

    private static Parameter<string> Document
    {
        get
        {
            Parameter<string?> file = LocalPath("file", "File with the policy in JSON.").Optional();
            Parameter<string> text = Text("--document JSON", "The policy itself, instead of a file.");
            return Combine([file, text], cli => ChooseDocument(file.Get(cli), text.Get(cli)));
        }
    }

    public static Command Create() =>
        Group(
            "policy",
            "Manage the policies of users, groups and roles.",
            Define(
                "create",
                "Store a policy, which can then be attached.",
                PolicyName,
                Document,
                (cli, name, document) => ShowAsync(cli, cli.Admin.S3Policies.CreateAsync(name, document, cli.Token))
            ),
            Define("set", "Replace the document of a stored policy.", PolicyName, Document, (cli, name, document) =>
                ShowAsync(cli, cli.Admin.S3Policies.SetAsync(name, document, cli.Token))
            ),
            Define("show", "Show a policy, and who has it.", PolicyName, (cli, name) =>
                cli.ShowAsync(cli.Admin.S3Policies.GetAsync(name, cli.Token), static policy => policy.FormatLines())
            ),
            Define("ls", "List the built-in and the stored policies.", ListAsync),
            Define("rm", "Remove a stored policy that is not attached.", PolicyName, (cli, name) =>
                ShowAsync(cli, cli.Admin.S3Policies.RemoveAsync(name, cli.Token))
            ),
            Define(
                "attach",
                "Give a policy to a user, a group or a role.",
                PolicyName,
                Identity,
                LocalPath("--inline FILE", "Add or replace an inline policy, which only this identity has."),
                AttachAsync
            ),
            Define(
                "detach",
                "Remove a policy from a user, a group or a role.",
                PolicyName,
                Identity,
                Flag("--inline", "Remove the inline policy of this name."),
                DetachAsync
            )
        );

    /// <summary>Prints a change of rights.</summary>
    public static Task ShowAsync(Invocation cli, Task<S3RightsChange> change) =>
        cli.ShowAsync(change, static result => result.FormatLines());

    /// <summary>Reads a file with a policy, keys or certificates, which can also be a pipe. Returns null without a path.</summary>
    public static string? ReadDocument(string? path)
    {
        if (path is null)
        {
            return null;
        }

        using StreamReader reader = new(path == "-" ? Console.OpenStandardInput() : File.OpenRead(path));
        char[] text = new char[MaxDocumentChars + 1];
        int length = reader.ReadBlock(text);
        if (length > MaxDocumentChars)
        {
            throw Usage($"{path} is too large; it has more than {MaxDocumentChars} characters");
        }

        return new string(text, 0, length);
    }

    private static string ChooseDocument(string? path, string? text)
    {
        if ((path is null) == (text is null))
        {
            throw Usage("specify either a file or --document");
        }

        return text ?? ReadDocument(path)!;
    }

    private static Task AttachAsync(Invocation cli, string policy, string identity, string? inlinePath)
    {
        string? document = ReadDocument(inlinePath);
        Task<S3RightsChange> change = document is null
            ? cli.Admin.S3Identities.AttachPolicyAsync(policy, identity, cli.Token)
            : cli.Admin.S3Identities.PutInlinePolicyAsync(policy, identity, document, cli.Token);
        return ShowAsync(cli, change);
    }

    private static Task DetachAsync(Invocation cli, string policy, string identity, bool isInline)
    {
        Task<S3RightsChange> change = isInline
            ? cli.Admin.S3Identities.RemoveInlinePolicyAsync(policy, identity, cli.Token)
            : cli.Admin.S3Identities.DetachPolicyAsync(policy, identity, cli.Token);
        return ShowAsync(cli, change);
    }

    private static async Task ListAsync(Invocation cli)
    {
        S3IdentityOverview overview = await cli.Admin.S3Identities.GetOverviewAsync(cli.Token);
        await cli.Show(overview.Policies, FormatPolicies);
    }

    private static IEnumerable<string> FormatPolicies(IReadOnlyList<S3StoredPolicy> policies) =>
        TextTable
            .Format("POLICY|TYPE|>VERSION|>ATTACHMENTS", policies, static policy =>
                [policy.Name, policy.IsBuiltIn ? "built-in" : "stored", policy.Version, policy.AttachedTo.Count]
            )
            .Select(PrintableText.Sanitize);
}
