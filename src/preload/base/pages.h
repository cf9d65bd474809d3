/* Reads and changes fields of a page, which need not be aligned in memory. layouts.h has their offsets. */
#ifndef OPENAURORA_PAGEIN_PAGES_H
#define OPENAURORA_PAGEIN_PAGES_H

#include <stdint.h>
#include <string.h>

#include "layouts.h"

static inline uint16_t u16_at(const uint8_t *at)
{
    uint16_t value;
    memcpy(&value, at, sizeof value);
    return value;
}

static inline uint32_t u32_at(const uint8_t *at)
{
    uint32_t value;
    memcpy(&value, at, sizeof value);
    return value;
}

/* Replaces the bits of `mask` in a 16-bit field. */
static inline void put_bits(uint8_t *at, uint32_t mask, uint32_t bits)
{
    uint16_t value = (uint16_t) ((u16_at(at) & ~mask) | bits);
    memcpy(at, &value, sizeof value);
}

static inline uint32_t item_count(const uint8_t *page)
{
    uint32_t lower = u16_at(page + PD_LOWER);
    return lower > ITEMS_AT && lower <= BLOCK_SIZE ? (lower - ITEMS_AT) / 4 : 0;
}

/* The line pointer of an item. Items count from 1. */
static inline uint32_t item_id(const uint8_t *page, uint32_t item)
{
    return u32_at(page + ITEMS_AT + (item - 1) * 4);
}

static inline uint32_t item_flags(const uint8_t *page, uint32_t item)
{
    return item_id(page, item) >> 15 & 3;
}

static inline uint32_t item_offset(const uint8_t *page, uint32_t item)
{
    return item_id(page, item) & 0x7fff;
}

static inline uint64_t page_lsn(const uint8_t *page)
{
    return (uint64_t) u32_at(page + PD_LSN_HIGH) << 32 | u32_at(page + PD_LSN_LOW);
}

static inline void set_page_lsn(uint8_t *page, uint64_t lsn)
{
    uint32_t high = (uint32_t) (lsn >> 32), low = (uint32_t) lsn;
    memcpy(page + PD_LSN_HIGH, &high, sizeof high);
    memcpy(page + PD_LSN_LOW, &low, sizeof low);
}

#endif
