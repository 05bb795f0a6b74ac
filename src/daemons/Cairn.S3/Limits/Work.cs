namespace Cairn.S3.Limits;

/// <summary>What a request, or a step of one, takes from the limits of its party.</summary>
/// <param name="Cost">The price of the work, in the unit of <see cref="WorkPrices"/>.</param>
/// <param name="Bytes">The bytes that are received, sent or copied.</param>
/// <param name="Changes">The changes of the catalog.</param>
internal readonly record struct Work(long Cost, long Bytes = 0, int Requests = 0, int Changes = 0);
