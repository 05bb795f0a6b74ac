namespace Cairn.Buckets;

/// <summary>A request was refused, and nothing was changed.</summary>
public sealed class S3Exception(S3Error error, string message) : Exception(message)
{
    public S3Error Error => error;

    public int HttpStatus => (int)error / 100;
}
