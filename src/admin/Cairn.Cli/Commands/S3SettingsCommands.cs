using System.Globalization;
using Cairn.Admin.S3;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 settings`.</summary>
internal static class S3SettingsCommands
{
    private const string NoLimit = "none";

    public static Command Create() =>
        Group("settings", "Manage the settings that apply to all S3 users.", DefineShow(), DefineSet());

    private static Command DefineShow() =>
        Define("show", "Show the maximum retention period and the quota of new users.", cli =>
            cli.ShowAsync(cli.Admin.S3Settings.GetAsync(cli.Token), Format)
        );

    private static Command DefineSet() =>
        Define(
            "set",
            "Change some settings. Existing versions keep their retention, and existing users their quota.",
            Value<long?>(
                "--max-retention PERIOD",
                "Longest object lock retention that a client can set, such as 90d or 10y. Initially 100y.",
                static text => ParseDays(text)
            ),
            Value<Limit?>(
                "--default-max-size BYTES",
                "Limit on the size for new users, or none.",
                static text => new Limit(text == NoLimit ? null : ParseBytes(text))
            ),
            Value<Limit?>(
                "--default-max-objects N",
                "Limit on the number of objects and versions for new users, or none.",
                static text => new Limit(text == NoLimit ? null : S3Commands.ParseCount(text, long.MaxValue))
            ),
            SetAsync
        );

    private static Task SetAsync(Invocation cli, long? retentionDays, Limit? bytes, Limit? objects)
    {
        if (retentionDays is null && bytes is null && objects is null)
        {
            throw Usage("specify --max-retention, --default-max-size or --default-max-objects");
        }

        return cli.ShowAsync(cli.Admin.S3Settings.SetAsync(Change, cli.Token), Format);

        S3Settings Change(S3Settings present)
        {
            S3Quota quota = new(
                bytes is null ? present.DefaultQuota.MaxBytes : bytes.Value,
                objects is null ? present.DefaultQuota.MaxObjects : objects.Value
            );
            return new S3Settings(retentionDays ?? present.MaxRetentionDays, quota);
        }
    }

    private static long ParseDays(string text)
    {
        bool hasUnit = text.EndsWith('d') || text.EndsWith('y');
        if (
            !hasUnit
            || !int.TryParse(text.AsSpan(..^1), NumberStyles.None, CultureInfo.InvariantCulture, out int number)
        )
        {
            throw Invalid("period", text, "days or years, such as 90d or 10y");
        }

        return text.EndsWith('y') ? S3SettingsAdmin.CountDays(number) : number;
    }

    private static IEnumerable<string> Format(S3Settings settings) =>
        [
            $"maximum retention:  {settings.MaxRetentionDays} days",
            $"quota of new users: {S3Commands.FormatQuota(settings.DefaultQuota)}",
        ];

    /// <summary>A limit that the user has given.</summary>
    /// <param name="Value">Null removes the limit.</param>
    private sealed record Limit(long? Value);
}
