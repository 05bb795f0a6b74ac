using System.Text.Json.Serialization;
using Cairn.Admin.Auth;
using Cairn.Admin.Hosts;
using Cairn.Admin.Operations;
using Cairn.Admin.S3;
using Cairn.Admin.Status;
using Cairn.Web.Actions;
using Cairn.Web.Login;
using Cairn.Web.Queries;

namespace Cairn.Web.Api;

/// <summary>The types of the JSON API. Input that is not understood is refused.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower,
    UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow,
    RespectNullableAnnotations = true,
    RespectRequiredConstructorParameters = true,
    AllowDuplicateProperties = false
)]
[JsonSerializable(typeof(ActionPreview))]
[JsonSerializable(typeof(ActionRequest))]
[JsonSerializable(typeof(ActionResult))]
[JsonSerializable(typeof(ApiError))]
[JsonSerializable(typeof(BackupOverview))]
[JsonSerializable(typeof(ClusterHistory))]
[JsonSerializable(typeof(ClusterLoad))]
[JsonSerializable(typeof(DiskListing))]
[JsonSerializable(typeof(IReadOnlyList<BackupRow>))]
[JsonSerializable(typeof(IReadOnlyList<ClientInfo>))]
[JsonSerializable(typeof(IReadOnlyList<LogRecord>))]
[JsonSerializable(typeof(IReadOnlyList<OperationInfo>))]
[JsonSerializable(typeof(IReadOnlyList<PoolRow>))]
[JsonSerializable(typeof(IReadOnlyList<TopologyRow>))]
[JsonSerializable(typeof(IReadOnlyList<TrashRow>))]
[JsonSerializable(typeof(IReadOnlyList<VolumeRow>))]
[JsonSerializable(typeof(IReadOnlyList<VolumeUsageRow>))]
[JsonSerializable(typeof(LoginRequest))]
[JsonSerializable(typeof(OidcSettings))]
[JsonSerializable(typeof(OptionOverview))]
[JsonSerializable(typeof(Overview))]
[JsonSerializable(typeof(S3BucketDetails))]
[JsonSerializable(typeof(S3Identity))]
[JsonSerializable(typeof(S3IdentityOverview))]
[JsonSerializable(typeof(S3ObjectPage))]
[JsonSerializable(typeof(S3Overview))]
[JsonSerializable(typeof(SessionInfo))]
[JsonSerializable(typeof(TroubledPgs))]
[JsonSerializable(typeof(VolumeDetail))]
[JsonSerializable(typeof(VolumeSpaceDetail))]
internal sealed partial class WebJsonContext : JsonSerializerContext;

/// <param name="Code">A code from docs/errors.md.</param>
internal sealed record ApiError(string Code, string Message);

/// <param name="Token">The part of a login link after "#login=".</param>
internal sealed record LoginRequest(string Token);

/// <param name="User">Null unless the caller is logged in.</param>
internal sealed record SessionInfo(WebUser? User, bool HasOidc, IReadOnlyList<ConsoleAction> Actions);
