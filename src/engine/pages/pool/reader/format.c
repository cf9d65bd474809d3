#include "format.h"

#include <string.h>

#if defined(__x86_64__)
#include <cpuid.h>
#include <nmmintrin.h>
#define CRC_TARGET "sse4.2"
#define crc_of_word(crc, word) _mm_crc32_u64(crc, word)
static bool has_crc_instruction(void)
{
    unsigned a, b, c, d;
    return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2);
}
#elif defined(__aarch64__)
#include <sys/auxv.h>
#define CRC_TARGET "+crc"
#define crc_of_word(crc, word)                                                                               \
    ({                                                                                                       \
        uint64_t next;                                                                                       \
        __asm__("crc32cx %w0, %w1, %x2" : "=r"(next) : "r"(crc), "r"(word));                                 \
        next;                                                                                                \
    })
static bool has_crc_instruction(void) { return getauxval(AT_HWCAP) & HWCAP_CRC32; }
#endif

#define CRC32C_POLYNOMIAL 0x82f63b78u
#define QUARTER (POOL_BLOCK / 4)
#define TRUST_MAX 8
#define SET_BYTES (POOL_WAYS * sizeof(struct pool_entry))

#ifdef CRC_TARGET
__attribute__((target(CRC_TARGET))) static uint32_t crc_of_words(uint32_t crc, const uint8_t *at,
                                                                 size_t words)
{
    for (uint64_t word; words > 0; words--, at += sizeof word) {
        memcpy(&word, at, sizeof word);
        crc = (uint32_t) crc_of_word(crc, word);
    }
    return crc;
}

static inline uint64_t word_at(const uint8_t *at)
{
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return word;
}

__attribute__((target(CRC_TARGET))) static void crc_of_quarters(const uint8_t *at, uint32_t crcs[4])
{
    /* With 32 bits, each step would need a second instruction that clears the upper half. */
    uint64_t a = ~0u, b = ~0u, c = ~0u, d = ~0u;
    for (const uint8_t *end = at + QUARTER; at < end; at += 8) {
        a = crc_of_word(a, word_at(at));
        b = crc_of_word(b, word_at(at + QUARTER));
        c = crc_of_word(c, word_at(at + 2 * QUARTER));
        d = crc_of_word(d, word_at(at + 3 * QUARTER));
    }
    crcs[0] = (uint32_t) ~a, crcs[1] = (uint32_t) ~b, crcs[2] = (uint32_t) ~c, crcs[3] = (uint32_t) ~d;
}

static bool is_quick(void)
{
    static int known = -1;
    if (known < 0) known = has_crc_instruction();
    return known;
}
#endif

uint32_t pool_crc(const void *bytes, size_t size)
{
    const uint8_t *at = bytes, *end = at + size;
    uint32_t crc = ~0u;
#ifdef CRC_TARGET
    if (is_quick()) {
        crc = crc_of_words(crc, at, size / 8);
        at += size / 8 * 8;
    }
#endif
    for (; at < end; at++) {
        crc ^= *at;
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? CRC32C_POLYNOMIAL : 0);
    }
    return ~crc;
}

void pool_crc_quarters(const void *page, uint32_t crcs[4])
{
#ifdef CRC_TARGET
    if (is_quick()) {
        crc_of_quarters(page, crcs);
        return;
    }
#endif
    for (int i = 0; i < 4; i++) crcs[i] = pool_crc((const uint8_t *) page + i * QUARTER, QUARTER);
}

static uint32_t set_of(struct pool_key key, uint32_t sets)
{
    uint32_t within = key.block % POOL_RUN;
    key.block /= POOL_RUN;
    /* The product makes the hash nonlinear: otherwise two relations would collide in all their runs. */
    uint32_t hash = pool_crc(&key, sizeof key) * 0x9e3779b1u;
    return (uint32_t) (((uint64_t) (hash ^ hash >> 15) + within) % sets);
}

static uint64_t page_offset(uint32_t sets, uint32_t set, uint32_t way)
{
    uint64_t directory_blocks = ((uint64_t) sets * SET_BYTES + POOL_BLOCK - 1) / POOL_BLOCK;
    return (1 + directory_blocks + (uint64_t) way * sets + set) * POOL_BLOCK;
}

static bool is_hit(const struct pool_entry *entry, const struct pool_name *name)
{
    return memcmp(&entry->key, &name->key, sizeof name->key) == 0 && entry->from <= name->at &&
           entry->to >= name->since && entry->crc == pool_crc(entry, offsetof(struct pool_entry, crc));
}

/* Adds an extent to a list, or joins it to the last one. Returns the list's new length. */
static int add_extent(struct pool_extent *list, int length, struct pool_extent extent)
{
    struct pool_extent *last = length > 0 ? &list[length - 1] : NULL;
    if (last && last->offset + last->size == extent.offset &&
        (char *) last->into + last->size == extent.into) {
        last->size += extent.size;
        return length;
    }
    list[length] = extent;
    return length + 1;
}

/* A vote: the way that has most of the recent pages wins. `way` is POOL_WAYS after a miss. */
static void learn(struct pool_guess *guess, uint32_t way)
{
    if (way == guess->way) guess->trust += guess->trust < TRUST_MAX;
    else if (guess->trust > 0) guess->trust--;
    else if (way < POOL_WAYS) guess->way = way;
}

static bool read_with_guess(const struct pool_source *source, const struct pool_name *name, char *page)
{
    struct pool_entry entries[POOL_WAYS];
    uint32_t set = set_of(name->key, source->sets), way = 0;
    bool guesses = source->guess->trust > TRUST_MAX / 2;
    struct pool_extent extents[] = {{POOL_BLOCK + (uint64_t) set * SET_BYTES, SET_BYTES, entries},
                                    {page_offset(source->sets, set, source->guess->way), POOL_BLOCK, page}};
    if (!source->read(source->context, extents, guesses ? 2 : 1)) return false;
    while (way < POOL_WAYS && !is_hit(&entries[way], name)) way++;
    bool has_page = guesses && way == source->guess->way;
    learn(source->guess, way);
    if (way == POOL_WAYS) return false;
    extents[1].offset = page_offset(source->sets, set, way);
    return (has_page || source->read(source->context, &extents[1], 1)) &&
           pool_crc(page, POOL_BLOCK) == entries[way].page_crc;
}

uint32_t pool_read(const struct pool_source *source, const struct pool_name *names, uint32_t count,
                   char *pages, bool *found)
{
    struct pool_entry entries[POOL_RUN][POOL_WAYS];
    struct pool_extent extents[POOL_RUN];
    uint32_t sets[POOL_RUN], crcs[POOL_RUN], hits = 0;
    int length = 0;
    memset(found, 0, count * sizeof *found);
    if (source->sets == 0 || count == 0) return 0;
    if (source->guess && count == 1 && pages) return *found = read_with_guess(source, names, pages);
    for (uint32_t i = 0; i < count; i++) {
        sets[i] = set_of(names[i].key, source->sets);
        struct pool_extent extent = {POOL_BLOCK + (uint64_t) sets[i] * SET_BYTES, SET_BYTES, entries[i]};
        length = add_extent(extents, length, extent);
    }
    if (!source->read(source->context, extents, length)) return 0;
    length = 0;
    for (uint32_t i = 0; i < count; i++)
        for (uint32_t way = 0; way < POOL_WAYS && !found[i]; way++) {
            if (!is_hit(&entries[i][way], &names[i])) continue;
            found[i] = true;
            hits++;
            if (!pages) continue;
            crcs[i] = entries[i][way].page_crc;
            struct pool_extent extent = {page_offset(source->sets, sets[i], way), POOL_BLOCK,
                                         pages + (size_t) i * POOL_BLOCK};
            length = add_extent(extents, length, extent);
        }
    if (length == 0) return hits;
    bool is_read = source->read(source->context, extents, length);
    for (uint32_t i = 0; i < count; i++) {
        if (!found[i] || (is_read && pool_crc(pages + (size_t) i * POOL_BLOCK, POOL_BLOCK) == crcs[i]))
            continue;
        found[i] = false;
        hits--;
    }
    return hits;
}
